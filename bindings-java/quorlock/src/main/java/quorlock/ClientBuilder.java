package quorlock;

import java.nio.file.Path;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.Callable;
import org.jspecify.annotations.Nullable;

/**
 * Configures a {@link Client}. Get one from {@link Client#builder}.
 *
 * <p>The methods accept any value, and {@link #build} reports an invalid one. Null selects the default.
 */
public final class ClientBuilder {
    private final @Nullable List<String> urls;
    private @Nullable Duration ttl;
    private @Nullable Duration waitTime;
    private @Nullable String label;
    private @Nullable Duration serverTimeout;
    private @Nullable Double drift;
    private @Nullable String prefix;
    private @Nullable Boolean exactKeys;
    private @Nullable Duration claimWindow;
    private @Nullable Duration maxTtl;
    private @Nullable Duration keepFence;
    private @Nullable Boolean restartGuard;
    private @Nullable Integer confirmReplicas;
    private @Nullable String caFile;
    private @Nullable String clientCert;
    private @Nullable String clientKey;
    private @Nullable Boolean tlsVerify;
    private @Nullable String username;
    private @Nullable String password;
    private @Nullable String passwordFile;
    private @Nullable Callable<Credentials> credentials;

    ClientBuilder(@Nullable Collection<String> urls) {
        this.urls = Errors.copy(urls);
    }

    /** Sets how long the backend keeps a lock that is not renewed. Defaults to 30 s. */
    public ClientBuilder ttl(@Nullable Duration ttl) {
        this.ttl = ttl;
        return this;
    }

    /** Sets the timeout for acquiring a lock. Zero makes one attempt. Defaults to no timeout. */
    public ClientBuilder waitTime(@Nullable Duration waitTime) {
        this.waitTime = waitTime;
        return this;
    }

    /** Sets a description of the holder, at most 256 bytes, which {@link Client#inspect} shows. */
    public ClientBuilder label(@Nullable String label) {
        this.label = label;
        return this;
    }

    /** Sets a hard limit for one request to one server. The default is adaptive: from 1 s for one URL, and from 50 ms on a quorum. */
    public ClientBuilder serverTimeout(@Nullable Duration serverTimeout) {
        this.serverTimeout = serverTimeout;
        return this;
    }

    /** Sets the fraction of the TTL that is reserved for clock drift. Defaults to 0.01. */
    public ClientBuilder drift(double drift) {
        this.drift = drift;
        return this;
    }

    /** Sets the prefix of every key. Defaults to {@code lock:}. */
    public ClientBuilder prefix(@Nullable String prefix) {
        this.prefix = prefix;
        return this;
    }

    /** Sets whether a lock's name is its Redis key or ZooKeeper path, to share locks with other libraries. Defaults to false. */
    public ClientBuilder exactKeys(boolean exactKeys) {
        this.exactKeys = exactKeys;
        return this;
    }

    /** Sets how long a waiter has to claim a lock that is handed to it. A frozen waiter delays the queue by this long. Defaults to 1 s. */
    public ClientBuilder claimWindow(@Nullable Duration claimWindow) {
        this.claimWindow = claimWindow;
        return this;
    }

    /** Sets the longest TTL that you use, which is how long the restart guard lasts. Defaults to 60 s. */
    public ClientBuilder maxTtl(@Nullable Duration maxTtl) {
        this.maxTtl = maxTtl;
        return this;
    }

    /** Sets how long Redis retains the fencing token of a short, uncontended lock. Defaults to 1 h, or {@link #maxTtl} if that is longer. */
    public ClientBuilder keepFence(@Nullable Duration keepFence) {
        this.keepFence = keepFence;
        return this;
    }

    /**
     * Sets whether a restarted server must not vote until any lock that it forgot has expired. By default, a quorum is guarded against a
     * minority restarting, and a single server is not guarded. False also accepts servers that evict held locks,
     * finished jobs or counters, and ignores flushes.
     */
    public ClientBuilder restartGuard(boolean restartGuard) {
        this.restartGuard = restartGuard;
        return this;
    }

    /**
     * Sets how many Redis replicas must confirm a grant or an update. 0 waits for none. Defaults to those that the primary has, without
     * one that is lost.
     */
    public ClientBuilder confirmReplicas(int confirmReplicas) {
        this.confirmReplicas = confirmReplicas;
        return this;
    }

    /** Sets the certificates to trust for TLS, as a path or PEM content. Defaults to the system's CAs, not the JVM's trust store. */
    public ClientBuilder caFile(@Nullable String caFile) {
        this.caFile = caFile;
        return this;
    }

    /** Sets the client certificate, as a path or PEM content. It may include the key. */
    public ClientBuilder clientCert(@Nullable String clientCert) {
        this.clientCert = clientCert;
        return this;
    }

    /** Sets the client certificate's private key, as a path or PEM content. */
    public ClientBuilder clientKey(@Nullable String clientKey) {
        this.clientKey = clientKey;
        return this;
    }

    /**
     * Sets whether to verify the server's certificate. By default, certificates are verified, except on PostgreSQL and MySQL. There, set
     * this to true or use {@code sslmode=require}. True is invalid with {@code sslmode=disable}.
     */
    public ClientBuilder tlsVerify(boolean tlsVerify) {
        this.tlsVerify = tlsVerify;
        return this;
    }

    /** Sets the user to log in as, without escaping. Defaults to the URL's. */
    public ClientBuilder username(@Nullable String username) {
        this.username = username;
        return this;
    }

    /** Sets the password, without escaping. Set only one of this, {@link #passwordFile} and {@link #credentials}. */
    public ClientBuilder password(@Nullable String password) {
        this.password = password;
        return this;
    }

    /** Sets a file with a password that rotates. */
    public ClientBuilder passwordFile(@Nullable Path passwordFile) {
        this.passwordFile = passwordFile == null ? null : passwordFile.toString();
        return this;
    }

    /**
     * Sets a function that returns the current password or token.
     *
     * <p>The client calls it for new connections, after a rejected login, and once a minute while it is connected to Redis. It runs on a
     * pooled thread, and may block. If it fails or is slow, the client uses its previous result. Errors and logs show only the class of
     * its exception.
     */
    public ClientBuilder credentials(@Nullable Callable<Credentials> credentials) {
        this.credentials = credentials;
        return this;
    }

    /**
     * Creates the client. This makes no network call, so it succeeds while the servers are down.
     *
     * @throws InvalidArgumentException if a URL or an option is invalid
     * @throws UnsatisfiedLinkError if the native library cannot be loaded
     */
    public Client build() {
        Log.subscribe();
        Long function = credentials == null ? null : CredentialsRequests.register(credentials);
        Fields created = Native.call("client.create", urls, ttl, waitTime, Limits.cut(label), serverTimeout, drift, Limits.cut(prefix),
                exactKeys, claimWindow, maxTtl, keepFence, restartGuard, confirmReplicas, caFile, clientCert, clientKey, tlsVerify,
                username, password, passwordFile, function);
        return new Client(created.fields(), credentials);
    }
}
