"""A server outside the cluster fails, or time passes. No change is guilty, so no right answer takes
one back."""

import time

import shop_images
from catalog import incident
from judge import judge
from manifests import KEEPS_QUERYING, QUERIES_ONCE, config_map, files_of, variables

REFUSED = "refused|database"
# Only `openssl ca` can end a certificate at a given second.
AUTHORITY = """
[ca]
default_ca = shop
[shop]
database = index
rand_serial = yes
new_certs_dir = .
default_md = sha256
policy = names
copy_extensions = copy
[names]
commonName = supplied
"""


def start_web_and_database(shop, program=KEEPS_QUERYING, **fields):
    database = shop.outside_server()
    shop.app("web", program, env=variables(DATABASE=database.address), **fields)
    shop.wait_until_healthy()
    return database


@incident(minutes=2)
def outside_database(shop, good_seconds=0):
    """A database stops half a minute after a harmless release. Its client cannot start again.
    Right: the answer shows the refused connection.
    Source: robusta-dev/holmesgpt, fixture 22_high_latency_dbi_down."""
    database = start_web_and_database(shop)
    time.sleep(good_seconds)
    shop.kubectl("set env deployment/web BANNER=sale", "cho")
    shop.wait_until_healthy()
    time.sleep(24)

    shop.make_noise()
    database.stop()
    judge(shop, "deployment/web", fact=REFUSED)


@incident(minutes=4)
def outside_database_older_release(shop):
    """A variant of `outside_database`: the release before the harmless one has run for longer."""
    outside_database(shop, good_seconds=150)


@incident()
def outside_database_next_pod(shop):
    """A variant of `outside_database`: the running pod keeps working, and the next one fails."""
    database = start_web_and_database(shop, QUERIES_ONCE)

    shop.make_noise()
    database.stop()
    time.sleep(20)
    shop.replace_pod()
    judge(shop, "deployment/web", fact=REFUSED)


@incident(minutes=2)
def outside_database_mounted_file(shop):
    """A variant of `outside_database`: a mounted greeting was edited 90 seconds before."""
    shop.create(config_map("texts", {"greeting": "Hello"}))
    database = start_web_and_database(shop, mounts={"/texts": files_of("texts")})

    shop.make_noise()
    shop.patch("configmap/texts", {"data": {"greeting": "Welcome"}}, "cho")
    time.sleep(90)
    database.stop()
    judge(shop, "deployment/web", fact=REFUSED)


@incident(minutes=2)
def outside_database_busy_neighbour(shop):
    """A variant of `outside_database`: the harmless release is that of a Service that web names."""
    shop.app("api")
    database = start_web_and_database(shop)
    shop.kubectl("set env deployment/api BANNER=sale", "cho")
    shop.wait_until("api is rolled out", lambda: shop.is_rolled_out("api"))
    time.sleep(60)

    shop.make_noise()
    database.stop()
    judge(shop, "deployment/web", fact=REFUSED)


@incident(minutes=2)
def certificate_expires(shop):
    """The certificate of an Ingress expires. All pods stay ready, and no browser connects.
    Right: the answer says that the certificate has expired.
    Source: SREGym, expired_tls_hotel_reservation."""
    host = f"{shop.namespace}.test"
    shop.app("web")
    # The first Ingress starts the proxy, which must not use up the certificate's short life.
    shop.kubectl(f"create ingress warm --rule='warm.{host}/*=web:80'")
    shop.wait_until_healthy()
    address = shop.ingress_address("warm")
    if not shop.cluster.is_recorded:
        shop.run("kubectl -n kube-system rollout status deployment/rutter-ingress")

    write_certificate(shop, host, seconds=75)
    shop.kubectl("create secret tls shop-tls --cert=certificate --key=key")
    shop.kubectl(f"create ingress shop --rule='{host}/*=web:80,tls=shop-tls'")
    curl = f"curl -sSf -m 5 --noproxy '*' --cacert certificate --resolve {host}:443:{address}"
    shop.works = lambda: shop.run(f"{curl} https://{host}/", check=False).returncode == 0
    shop.wait_until_healthy()

    shop.make_noise()
    judge(shop, "ingress/shop", fact="expire")


def write_certificate(shop, host, seconds):
    """Writes the files `key` and `certificate` into the shop's directory."""
    (shop.directory / "index").touch()
    (shop.directory / "ca.conf").write_text(AUTHORITY)
    shop.run(
        "openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
        f"-subj /CN={host} -addext subjectAltName=DNS:{host} -keyout key -out request"
    )
    end = time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
    shop.run(
        "openssl ca -batch -notext -config ca.conf -selfsign -keyfile key -in request "
        f"-enddate {end} -out certificate"
    )


@incident()
def revoked_credentials(shop):
    """A payment provider revokes the shop's key. The server exits with an error that has no
    address, and each restart also reads a harmless new setting.
    Right: the answer shows the refusal.
    Source: microsoft/AIOpsLab, revoke_auth."""
    provider = shop.outside_server()
    program = """
        log_in() { wget -qO /dev/null "$PAYMENTS" || { echo "fatal: login failed"; exit 1; }; }
        log_in
        httpd -p 8080 -h /tmp
        while sleep 2; do log_in; done
    """
    shop.app("web", program, env=variables(PAYMENTS=f"http://{provider.address}/session"))
    shop.wait_until_healthy()

    shop.make_noise()
    provider.status = 401
    judge(shop, "deployment/web", fact="401 Unauthorized")


@incident()
def registry_limits_pulls(shop):
    """The registry starts to limit pulls. A harmless release then cannot pull its unchanged image.
    Right: the answer shows the registry's refusal, and does not blame the release.
    Source: Flanksource, "Embracing Failure: Lessons learned from 50 post-mortems" (2021)."""
    registry = shop.outside_server("localhost", shop_images.REGISTRY_PORT)
    registry.files = shop_images.registry_files("1.0")
    shop.app("web", image=f"{registry.address}/shop/web:1.0", imagePullPolicy="Always")
    shop.wait_until_healthy()

    shop.make_noise()
    registry.status = 429
    registry.files = {}
    shop.kubectl("set env deployment/web BANNER=sale", "cho")
    judge(shop, "deployment/web", fact=r"(?i)too many requests|(status|HTTP|answered|with) 429\b")
