//! A model wrote these lines, in the formats of the programs that their first words name.
use crate::records::read;

const FAILURES: &str = r#"
spring 2027-01-09T06:00:00.000Z ERROR 1 --- [exec-1] c.e.Orders : rolled back
zap {"level":"error","ts":1799474796.7,"msg":"order was rolled back"}
zap-console 2027-01-09T06:00:00.000Z	error	shop/orders.go:41	rolled back
uvicorn INFO:     10.244.0.1:40112 - "GET /order HTTP/1.1" 500 Internal Server Error
envoy [2027-01-09T06:00:00.000Z] "GET /order HTTP/1.1" 503 UH 0 19 0 - "-" "curl/7.88.1"
rails I, [2027-01-09T06:00:00.000000 #1]  INFO -- : Completed 500 Internal Server Error in 4ms
haproxy 10.0.0.1:1 [09/Jan/2027:06:00:00.000] a b/c 0/-1/-1/-1/0 503 217 1/1/0/0/0 "GET / HTTP/1.1"
nginx {"time":"2027-01-09T06:00:00+00:00","method":"GET","uri":"/order","status":"502"}
nginx 2027/01/09 06:00:00 [crit] 7#7: *1 SSL_do_handshake()
caddy {"level":"info","msg":"handled request","request":{"method":"GET"},"status":503}
pino {"level":50,"time":1799474796771,"msg":"rolled back","stack":"cut in the mid
fastify {"level":30,"res":{"statusCode":500},"msg":"request completed"}
traefik {"ClientAddr":"10.0.0.1:1","DownstreamStatus":504,"level":"info"}
elastic {"@timestamp": "2027-01-09T06:00:00Z", "log.level": "ERROR", "message": "x"}
google {"severity":"CRITICAL","message":"x"}
klog E0109 06:00:00.000000       1 orders.go:41] "Order was rolled back" order=17
serilog [06:00:00 ERR] Order 17 was rolled back
dotnet fail: Shop.Orders[0] Order 17 was rolled back
tomcat 09-Jan-2027 06:00:00.000 SEVERE [exec-1] shop.Orders order 17 was rolled back
log4j 2027-01-09 06:00:00 ERROR 订单保存失败
postgres 2027-01-09 06:00:00 UTC [71] ERREUR:  la relation n'existe pas
logfmt ts=2027-01-09T06:00:00Z caller=a.go:1 lvl=eror msg="rolled back"
logfmt level=info method=GET path=/pay status=502
morgan GET /pay 500 3.120 ms - 21
gin [GIN] 2027/01/03 - 03:00:00 | 500 |  1.2ms | 10.0.0.1 | GET "/pay"
flask 10.0.0.1 - - [09/Jan/2027 06:00:00] "GET /pay HTTP/1.1" 500 -
retry WARN dial tcp 192.0.2.1:5432: connection refused
words KeyError: 'PORT'
words 12 items, 10 failed
words error: unknown level debug
words {"msg": "cannot open the basket"}
words dial tcp 192.0.2.1:5432: i/o timeout"#;

const OTHERS: &str = r#"pino {"level":30,"msg":"moved the failed payments to the archive"}
pino {"level":30,"msg":"batch done","lastError":"","errors":0}
pino {"level":30,"msg":"got {\"level\":\"error\",\"status\":500}"}
go 2027/01/09 06:00:00 health report: ok=412 failed=1
postgres 2027-01-09 06:00:00.000 UTC [71] LOG:  could not receive data: Connection reset by peer
klog I0109 06:00:00.000000       1 sync.go:41] "Retrying the failed sync"
nginx 10.0.0.1 - - [09/Jan/2027:06:00:00 +0000] "GET /error?status=500 HTTP/1.1" 404 5
nginx 2027/01/09 06:00:00 [error] 7#7: open() "/a" failed (2: No such file or directory), client: x
morgan GET /pay 200 500 ms
logfmt level=info msg="request served" status=200 error=nil
json {"status": 200, "error": null}
json {"level":"warn","msg":"cannot use the old flag"}
text 2027-01-15 08:00:00 INFO retry after failure succeeded
words http: TLS handshake error from 10.0.0.1:4711: EOF
words starting with LOG_LEVEL=error LEVEL=error
words synced 12 items, 0 failed
words no error found
words done failed=0 error=<nil>
words cache lookup took 3ms"#;

#[test]
fn a_line_is_judged_by_its_level_and_status_and_only_else_by_its_words() {
    for (lines, expected) in [(FAILURES.trim_start(), true), (OTHERS, false)] {
        for (name, line) in lines.lines().filter_map(|line| line.split_once(' ')) {
            let stamped = format!("2027-01-09T06:00:00Z {line}");
            let record = read([&*stamped])[0];
            assert_eq!(record.is_failure, expected, "{name}: {record:?}");
        }
    }
}

#[test]
fn any_beginning_of_a_line_can_be_read() {
    for line in FAILURES.trim_start().lines().chain(OTHERS.lines()) {
        let text = line.split_once(' ').expect("it has a name").1;
        assert!(text.char_indices().all(|(end, _)| read([&text[..end]]).len() <= 1));
    }
}
