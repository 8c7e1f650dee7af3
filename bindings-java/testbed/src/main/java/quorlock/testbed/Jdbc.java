package quorlock.testbed;

import java.net.URI;

/** Converts a testbed's URLs for JDBC drivers. */
public final class Jdbc {
    private Jdbc() {}

    /** Returns the URL of a database for the driver with this scheme, such as {@code mariadb}. It includes the login. */
    public static String url(String driver, String testbedUrl) {
        URI url = URI.create(testbedUrl);
        String[] login = url.getUserInfo().split(":", 2);
        // MariaDB's driver requires TLS by default, and the test server has none.
        String tls = driver.equals("mariadb") ? "&sslMode=disable" : "";
        return "jdbc:%s://%s:%d%s?user=%s&password=%s%s".formatted(driver, url.getHost(), url.getPort(), url.getPath(), login[0], login[1], tls);
    }
}
