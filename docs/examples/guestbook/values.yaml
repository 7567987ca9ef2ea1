# tools/scripts/postgresql-image builds this image. The web program uses its psql and its BusyBox.
image: localhost/postgresql:debian
# The Ingress serves this name with a self-signed certificate.
host: guestbook.example
storage: 1Gi
