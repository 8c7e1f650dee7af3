use super::*;
use crate::ErrorKind;

fn parse(text: &str) -> Address {
    Address::parse(text).unwrap_or_else(|e| panic!("{text}: {e}"))
}

/// Returns the error message for an invalid URL, and checks that it does not leak the secret `geheim`.
fn error_message(text: &str) -> String {
    let e = Address::parse(text).err().unwrap_or_else(|| panic!("{text} was accepted"));
    assert_eq!(e.kind(), ErrorKind::Invalid);
    let shown = format!("{e} {e:?}").to_lowercase();
    assert!(!shown.contains("gehe") && !shown.contains("heim"), "{e}");
    e.message().to_owned()
}

#[test]
fn every_scheme_is_parsed() {
    let a = parse("redis://user:p%40ss@example.org:7000/5");
    assert_eq!(a.location.to_string(), "example.org:7000");
    assert_eq!((a.username.as_deref(), a.password.as_deref(), a.db), (Some("user"), Some("p@ss"), 5));
    assert_eq!(parse("valkey://[::1]").location.to_string(), "[::1]:6379");
    assert!(parse("rediss://h").uses_tls() && parse("valkeys://h").uses_tls() && !parse("redis://h").uses_tls());
    assert_eq!(parse("redis://:a=b%26c+d@h").password.as_deref(), Some("a=b&c+d"));
    for text in ["unix:///run/redis.sock?db=3&pass=a", "redis+unix:///run/redis.sock?db=3&pass=a"] {
        let u = parse(text);
        assert_eq!((u.location.to_string().as_str(), u.db, u.password.as_deref()), ("/run/redis.sock", 3, Some("a")));
    }
    assert_eq!(parse("unix:/run/redis.sock").location.to_string(), "/run/redis.sock");
    assert_eq!(parse("redis://h:6379/2#of-the-shop").db, 2);
}

#[test]
fn whitespace_quotes_and_case_are_tolerated() {
    for text in ["  redis://Host:7000/5\n", "REDIS://host:7000/5", "\"redis://host:7000/5\"", "redis://HOST:7000/5/"] {
        let a = parse(text);
        assert_eq!((a.location.to_string().as_str(), a.db), ("host:7000", 5), "{text:?}");
    }
}

#[test]
fn urls_of_other_libraries_mean_the_same_here() {
    // ioredis, redis-py, Celery, go-redis, Lettuce, node-redis.
    for query in [
        "family=0",
        "socket_timeout=5&socket_connect_timeout=5&health_check_interval=30&max_connections=10&decode_responses=True",
        "ssl_cert_reqs=required",
        "ssl_cert_reqs=CERT_REQUIRED&ssl_check_hostname=true",
        "dial_timeout=3&pool_size=4&max_retries=2&client_name=me&conn_max_idle_time=5m&skip_verify=false",
        "timeout=10s&clientName=me&libraryName=x&verifyPeer=FULL",
        "maxRetriesPerRequest=0&enableReadyCheck=false&lazyConnect=true&connectTimeout=500&keepAlive=1&tls=true",
        "protocol=3",
    ] {
        let a = parse(&format!("rediss://me:geheim@h:7000/4?{query}"));
        assert_eq!((a.location.to_string().as_str(), a.db, a.uses_tls()), ("h:7000", 4, true), "{query}");
        assert_eq!((a.username.as_deref(), a.password.as_deref()), (Some("me"), Some("geheim")));
    }
    for text in [
        "redis+socket:///run/redis.sock?virtual_host=4&password=gehe%40im",
        "unix://:gehe%40im@/run/redis.sock?db=4",
        "redis-socket://:gehe@im@/run/redis.sock?database=4",
    ] {
        let a = parse(text);
        assert_eq!((a.location.to_string().as_str(), a.db), ("/run/redis.sock", 4), "{text}");
        assert_eq!((a.username, a.password.as_deref()), (None, Some("gehe@im")), "{text}");
    }
    let a = parse("redis://h?username=me&password=ge@heim&db=7");
    assert_eq!((a.username.as_deref(), a.password.as_deref(), a.db), (Some("me"), Some("ge@heim"), 7));
}

#[test]
fn sentinel_urls_are_parsed() {
    /// Users and passwords of the primary and of each sentinel.
    fn credentials(a: &Address) -> Vec<(&str, &str)> {
        let Location::Sentinel { sentinels, .. } = &a.location else { panic!("{}", a.location) };
        let all = std::iter::once(a).chain(sentinels);
        all.map(|a| (a.username.as_deref().unwrap_or(""), a.password.as_deref().unwrap_or(""))).collect()
    }
    for text in [
        "redis+sentinel://me:ge%40heim@s1,s2:7000/mymaster/3",
        " Redis+Sentinel://me:ge%40heim@S1, s2:7000/mymaster/3/\n",
        "valkey+sentinel://me:ge%40heim@s1,s2:7000/mymaster?db=3",
        "redis-sentinel://me:ge%40heim@s1,s2:7000/3#mymaster",
        "redis-sentinel://me:ge%40heim@s1,s2:7000/3?timeout=10s&sentinelMasterId=mymaster",
        "redis+sentinel://me:ge%40heim@s1,s2:7000/3?timeout=10s#mymaster",
        "redis://me:ge%40heim@s1:26379/3?master_name=mymaster&addr=s2:7000",
        "redis://s1/3?addr=s2:7000&master_name=mymaster&username=me&password=ge@heim",
    ] {
        let a = parse(text);
        assert_eq!((a.location.to_string().as_str(), a.db), ("mymaster (s1:26379, s2:7000)", 3), "{text}");
        assert!(!a.uses_tls(), "{text}");
        assert_eq!(credentials(&a), [("me", "ge@heim"); 3], "{text}");
    }
    for scheme in ["rediss+sentinel", "valkeys+sentinel", "rediss-sentinel"] {
        let a = parse(&format!("{scheme}://[::1]/my%20master"));
        assert_eq!((a.location.to_string().as_str(), a.uses_tls()), ("my master ([::1]:26379)", true));
    }
    // As in go-redis, the login before the @ is for the sentinels.
    for text in [
        "redis+sentinel://me:a@s1/x?sentinel_user=you&sentinel_pass=b",
        "redis://you:b@s1:26379?master_name=x&username=me&password=a",
    ] {
        assert_eq!(credentials(&parse(text)), [("me", "a"), ("you", "b")], "{text}");
    }
    assert_eq!(credentials(&parse("redis+sentinel://me:a@s1/x?sentinel_pass=b")), [("me", "a"), ("", "b")]);
}

#[test]
fn several_hosts_are_one_cluster() {
    for text in [
        "redis://me:ge%40heim@a,B:7001",
        "redis+cluster://me:ge%40heim@a, b:7001/0",
        "valkey-cluster://me:ge%40heim@a,b:7001",
        "redis://me:ge%40heim@a?addr=b:7001",
    ] {
        let a = parse(text);
        let Location::Cluster(nodes) = &a.location else { panic!("{text}") };
        assert_eq!(a.location.to_string(), "a:6379, b:7001", "{text}");
        for one in std::iter::once(&a).chain(nodes) {
            assert_eq!((one.username.as_deref(), one.password.as_deref()), (Some("me"), Some("ge@heim")), "{text}");
        }
    }
    assert!(parse("rediss+cluster://a,b").uses_tls());
    assert!(matches!(parse("redis+cluster://a/3").location, Location::Tcp { .. }));
    assert!(share_a_server("redis://a,b", "redis://c,b") && share_a_server("redis://b", "redis://a,b"));
    assert!(!share_a_server("redis://c", "redis://a,b"));
}

fn share_a_server(one: &str, other: &str) -> bool {
    parse(one).location.server_ids().iter().any(|server| parse(other).location.server_ids().contains(server))
}

#[test]
fn one_primary_is_one_server() {
    assert!(share_a_server("redis+sentinel://s1,s2/x", "redis+sentinel://s2,s3/x/1"));
    assert!(!share_a_server("redis+sentinel://s1,s2/x", "redis+sentinel://s1,s2/y"));
    assert!(!share_a_server("redis+sentinel://s1/x", "redis+sentinel://s2/x"));
}

#[test]
fn unsupported_parameters_are_refused_by_name() {
    for (query, parameter, advice) in [
        ("ssl_cert_reqs=CERT_OPTIONAL", "ssl_cert_reqs", "ca_file"),
        ("ssl_check_hostname=False", "ssl_check_hostname", "ca_file"),
        ("skip_verify=true", "skip_verify", "ca_file"),
        ("verifyPeer=NONE", "verifyPeer", "ca_file"),
        ("ssl_ca_certs=/etc/geheim.pem", "ssl_ca_certs", "ca_file"),
        ("ssl_certfile=/etc/geheim.pem", "ssl_certfile", "client_cert"),
        ("ssl_keyfile=/etc/geheim.pem", "ssl_keyfile", "client_key"),
        ("keyPrefix=geheim", "keyPrefix", "option prefix"),
        ("ssl=false", "ssl", "redis://"),
        ("sentinel_pass=geheim", "sentinels", "redis+sentinel://s1,s2/NAME"),
        ("tsl=1", "\"tsl\"", "not known"),
    ] {
        let message = error_message(&format!("rediss://:geheim@h?{query}"));
        assert!(message.contains(parameter) && message.contains(advice), "{query}: {message}");
    }
    assert!(error_message("redis://h?tls=1").contains("rediss://"));
    // What follows a password may be part of it.
    assert!(!error_message("redis://h?password=x&geheim").contains("geheim"));
}

#[test]
fn an_unescaped_password_is_never_parsed_as_a_host() {
    for text in [
        "redis://default:57#GEHEIM@127.0.0.1:6379/0",
        "redis://:GE#HEIM@127.0.0.1:6379/0",
        "redis://default:57/GEHEIM@127.0.0.1:6379/0",
        "redis://GE/HEIM=@127.0.0.1:6380/14",
        "redis://:GE/HEIM@127.0.0.1:6379",
        "redis://:57?GEHEIM@127.0.0.1:6379/0",
        "redis://me:57?gehe=im@h",
        "redis://:57?a#gehe@h",
        "redis://h?password=57#geheim",
    ] {
        let message = error_message(text);
        assert!(["%23", "%2F", "%3F", "%25"].iter().all(|escape| message.contains(escape)), "{text}: {message}");
    }
    assert!(error_message("redis://:geheim%ff@h").contains("%25"));
    assert_eq!(parse("redis://:50%off@h").password.as_deref(), Some("50%off"));
    assert_eq!(parse("redis://:p@ss@h").password.as_deref(), Some("p@ss"));
}

#[test]
fn a_user_without_a_password_gets_a_hint() {
    assert!(parse("redis://geheim@h").missing_password_hint().unwrap().contains("redis://:PASSWORD@host"));
    for text in ["redis://h", "redis://:geheim@h", "redis://me:geheim@h", "redis://me@h?password=geheim"] {
        assert!(parse(text).missing_password_hint().is_none());
    }
}

#[test]
fn azures_connection_string_becomes_a_url() {
    let url = "write rediss://:PASSWORD@cache.example:6380";
    for text in [
        "cache.example:6380,password=GEHEIM=,ssl=True,abortConnect=False",
        "redis://cache.example:6380,password=GEHEIM=,ssl=True",
        "cache.example:6380, ssl=true, password=GEHEIM",
        "cache.example:6380,password=GE@HEIM",
    ] {
        assert!(error_message(text).contains(url), "{text}: {}", error_message(text));
    }
    let more = error_message("cache.example,user=geheim,password=GEHEIM,ssl=False,defaultDatabase=3");
    assert!(more.contains("write redis://USER:PASSWORD@cache.example/3"), "{more}");
}

#[test]
fn errors_name_the_cause_without_quoting_the_url() {
    for (text, expected) in [
        ("", "is empty"),
        (" \n", "is empty"),
        ("localhost:6379", "redis://"),
        ("geheim@h", "redis://"),
        ("user:geheim?x@h", "redis://"),
        ("REDIS_URL=redis://:geheim@h", "begin with"),
        ("redis-cli --tls -u redis://default:geheim@h", "begin with"),
        ("http://user:geheim@h", "REST"),
        ("https://geheim.upstash.io", "rediss://"),
        ("tcp://10.0.0.1:6379", "redis://"),
        ("amqp://geheim@h", "redis://"),
        ("sentinel://:geheim@s1", "write redis+sentinel://s1,s2/NAME"),
        ("sentinel://:geheim@s1;sentinel://:geheim@s2", "write redis+sentinel://s1,s2/NAME"),
        ("redis+sentinel://:geheim@s1,redis+sentinel://:geheim@s2/x", "write redis+sentinel://s1,s2/NAME"),
        ("redis+sentinel://:geheim@s1,s2", "write redis+sentinel://s1,s2/NAME"),
        ("redis-sentinel://:geheim@s1,s2/0", "write redis+sentinel://s1,s2/NAME"),
        ("redis://:geheim@s1?master_name=", "write redis+sentinel://s1,s2/NAME"),
        ("redis+sentinel://:geheim@s1,/x", "empty host"),
        ("redis+sentinel://:geheim@s1/x/y", "database"),
        ("redis+sentinel://:ge/heim@s1/x", "%2F"),
        ("redis+sentinel://s1/x?sentinel_pass=ge#heim", "%23"),
        ("unix+sentinel:///run/redis.sock", "must begin with"),
        ("redis+cluster://:geheim@a,b/3", "only database 0"),
        ("redis://:geheim@a,,c", "empty host"),
        ("redis://:geheim@a:7000,7001", "host:port"),
        ("unix:///run/redis.sock?addr=geheim", "other hosts"),
        ("redis://:geheim@a,redis://:geheim@b", "a list"),
        ("redis://", "no host"),
        ("redis://:geheim@h:99999", "port"),
        ("redis://:geheim@h:0", "port 0"),
        ("redis://:geheim@h/x", "database"),
        ("redis://h/-1", "database"),
        ("redis://:gehe im@h x", "not a URL"),
        ("redis://h?pass=ge@heim&x=1", "%23"),
        ("unix://", "absolute path"),
        ("unix://run/redis.sock", "absolute path"),
        ("unix:///?pass=geheim", "absolute path"),
    ] {
        let message = error_message(text);
        assert!(message.starts_with("url = (not shown): ") && message.contains(expected), "{text}: {message}");
    }
    let urls = ["redis://h", "geheim"].map(str::to_owned);
    let error = Address::parse_all(&urls, &crate::ClientOptions::default().resolve().unwrap()).err().unwrap();
    assert!(error.message().starts_with("urls[1] = (not shown)"));
}

#[test]
fn a_primary_may_have_a_numeric_name() {
    for (text, db) in [
        ("redis+sentinel://s1/7000/3", 3),
        ("redis+sentinel://s1/7000/0?db=3", 3),
        ("redis-sentinel://s1/3#7000", 3),
        ("redis://s1:26379?master_name=7000", 0),
    ] {
        let a = parse(text);
        assert_eq!((a.location.to_string().as_str(), a.db), ("7000 (s1:26379)", db), "{text}");
    }
    for text in ["redis+sentinel://s1/7000", "redis+sentinel://s1/7000/", "redis+sentinel://s1//0"] {
        assert!(error_message(text).contains("redis+sentinel://s1,s2/NAME"), "{text}");
    }
}

#[test]
fn a_password_after_a_wrong_separator_is_refused() {
    for text in [
        "redis://h;password=geheim",
        "redis://h&PWD=geheim:4711",
        "redis://h;password=geheim,he,pass=im",
        "redis://h;password=geheim@x",
        "redis://h?addr=b;pass=geheim",
        "redis://a,b;pwd=ge,heim,c:1,[::1],localhost",
        "redis+sentinel://s1/main;password=ge,heim",
        "redis+sentinel://s1;password=ge#heim",
        "unix:///run/redis.sock&password=geheim",
    ] {
        let message = error_message(text);
        assert!(message.contains("check the separator") && !message.contains("heim"), "{text}: {message}");
    }
    for text in [
        "redis://h;password=ge?heim",
        "redis://h?user=me;password=ge&heim",
        "redis://h?password:geheim",
        "unix:///run/redis.sock;password=ge?heim",
    ] {
        assert!(error_message(text).contains("may be part of its password"), "{text}");
    }
    assert_eq!(parse("redis://:a;password=b@h").password.as_deref(), Some("a;password=b"));
    assert!(parse("unix:///run/bypass=1/s").location == Location::Unix("/run/bypass=1/s".into()));
}
