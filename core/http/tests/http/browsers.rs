//! The checks of Origin and Host, and CORS.

use crate::support::{Reply, Server};

const APP: &str = "https://app.example";

async fn send(server: &Server, method: &str, path: &str, headers: &[(&str, &str)]) -> Reply {
    let request = server.request(method, path).header("content-type", "text/plain");
    let request =
        headers.iter().fold(request, |request, (name, value)| request.header(name, value));
    request.body("CREATE TABLE IF NOT EXISTS t(a)").send().await
}

async fn write(server: &Server, headers: &[(&str, &str)]) -> Reply {
    send(server, "POST", "/db/execute", headers).await
}

#[tokio::test(flavor = "multi_thread")]
async fn another_origin_can_only_link_to_the_console() {
    let server = Server::start().await;
    for header in [
        ("origin", APP),
        ("origin", "null"),
        ("origin", "http://127.0.0.1:1"),
        ("referer", "https://app.example/page"),
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-site", "same-site"),
    ] {
        for (method, path) in
            [("POST", "/db/execute"), ("GET", "/db/query"), ("OPTIONS", "/remove")]
        {
            let reply = send(&server, method, path, &[header]).await;
            assert!(reply.status == 403 && reply.text().contains("http_origins"), "{header:?}");
            assert_eq!(reply.header("access-control-allow-origin"), None);
        }
        assert_eq!(send(&server, "GET", "/console/", &[header]).await.status, 200);
    }
    assert!(server.node.query("SELECT * FROM t", ()).await.is_err());

    assert_eq!(write(&server, &[("origin", server.url.as_str())]).await.status, 200);
    assert!(server.node.query("SELECT * FROM t", ()).await.is_ok());
    let page = format!("{}/console/", server.url);
    assert_eq!(write(&server, &[("referer", page.as_str())]).await.status, 200);
    let through_proxy = [("origin", APP), ("sec-fetch-site", "same-origin")];
    assert_eq!(write(&server, &through_proxy).await.status, 200);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listed_origin_gets_cors_headers_but_still_needs_a_user() {
    let server = Server::with_users("[]", |config| config.http_origins([APP])).await;
    let preflight = [
        ("origin", APP),
        ("access-control-request-method", "POST"),
        ("access-control-request-headers", "authorization"),
    ];
    let reply = send(&server, "OPTIONS", "/db/execute", &preflight).await;
    assert_eq!((reply.status, reply.header("access-control-allow-origin")), (200, Some(APP)));
    assert_eq!(reply.header("access-control-allow-headers"), Some("authorization"));

    let reply = write(&server, &[("origin", APP), ("sec-fetch-site", "cross-site")]).await;
    assert_eq!((reply.status, reply.header("access-control-allow-origin")), (401, Some(APP)));
    let reply = write(&server, &[("origin", "https://app.example.org")]).await;
    assert_eq!((reply.status, reply.header("access-control-allow-origin")), (403, None));
    server.close().await;

    let no_scheme = Server::open(None, |config| config.http_origins(["app.example"])).await;
    assert_eq!(no_scheme.err().unwrap().code().as_str(), "CONFIG_INVALID");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wildcard_origin_does_not_allow_saved_credentials() {
    let server = Server::with(|config| config.http_origins(["*"])).await;
    let reply = write(&server, &[("origin", APP)]).await;
    assert_eq!((reply.status, reply.header("access-control-allow-origin")), (200, Some("*")));
    assert_eq!(reply.header("access-control-allow-credentials"), None);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loopback_server_accepts_only_addresses_and_known_names() {
    let server = Server::with(|config| config.http_hosts(["db.example"])).await;
    for host in ["localhost:1", "[::1]:1", "10.0.0.1", "DB.example:443"] {
        assert_eq!(write(&server, &[("host", host)]).await.status, 200, "{host}");
    }
    for host in ["app.example", "localhost.example", "127.0.0.1.example", "db"] {
        let origin = format!("http://{host}");
        let reply = write(&server, &[("host", host), ("origin", origin.as_str())]).await;
        assert!(reply.status == 403 && reply.text().contains("http_hosts"), "{host}");
        assert_eq!(reply.header("x-quorumlite-code"), Some("HTTP_FORBIDDEN"));
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_server_accepts_container_names_and_any_name_with_a_password() {
    let users = r#"[{"username": "ann", "password": "pw"}, {"username": "*", "perms": ["ready"]}]"#;
    let server = Server::with_users(users, |config| config.http("0.0.0.0:0")).await;
    for (host, credentials, status) in [
        ("db:4001", "", 200),
        ("db.default.svc.cluster.local", "", 200),
        ("db.example", "ann:wrong", 403),
        ("db.example", "ann:pw", 200),
    ] {
        let request = server.request("GET", "/readyz?noleader").header("host", host);
        assert_eq!(request.user(credentials).send().await.status, status, "{host}");
    }
    server.close().await;
}
