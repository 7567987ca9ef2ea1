# shellcheck shell=sh
# Creates the database on the first start, and runs PostgreSQL.
set -eu
if [ ! -d /data/postgresql ]; then
  # The directory gets its name last, so that an interrupted first start is repeated.
  rm -rf /data/new
  initdb --pgdata=/data/new --encoding=UTF8 --auth=scram-sha-256 \
    --pwfile=/secret/password --no-instructions
  echo 'host all all all scram-sha-256' >>/data/new/pg_hba.conf
  echo 'CREATE TABLE entries (id serial PRIMARY KEY, message text NOT NULL)' |
    postgres --single -D /data/new postgres
  mv /data/new /data/postgresql
  sync /data
fi
# fsGroup makes the volume writable for the group, which PostgreSQL refuses.
chmod 0700 /data/postgresql
exec postgres -D /data/postgresql -c listen_addresses='*' -c unix_socket_directories=
