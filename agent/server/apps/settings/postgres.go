package settings

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/server/apps/replicas"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// preparePostgres mounts the volume where the image declares one, which changed with version 18. PGDATA keeps the data there in any image.
func preparePostgres(t *model.Task, version string) string {
	dir := "/var/lib/postgresql/data"
	t.Env = map[string]string{"PGDATA": dir + "/pgdata"}
	if number, _ := strconv.ParseFloat(version, 64); number >= 18 {
		dir = "/var/lib/postgresql"
		t.Env["PGDATA"] = fmt.Sprintf("%s/%d/docker", dir, int(number))
	}
	t.Config["shm_size"] = int64(256 << 20) // parallel queries fail with the usual 64 MiB
	t.KillSignal = "SIGINT"                 // after SIGTERM, it waits for its clients
	return dir
}

// postgresConfig is read in place of the file in the data. What ALTER SYSTEM has set is read later, and so wins.
const postgresConfig = `include '{{ env "PGDATA" }}/postgresql.conf'
listen_addresses = '*'
shared_buffers = {{ $mb | divide 4 }}MB
effective_cache_size = {{ $mb | multiply 3 | divide 4 }}MB
`

const postgresTLS = `ssl = on
ssl_cert_file = '/secrets/server.crt'
ssl_key_file = '/secrets/server.key'
`

// postgresLogin waits for the server, and defines sql. It asks over TCP, on which the entrypoint's temporary server does not
// listen. The official image trusts the socket, and other data gets that rule, because its password may be any. Its commits do not
// wait for a replica, which may need the new password in order to connect.
var postgresLogin = `set -e
until pg_isready -q -h 127.0.0.1 -U postgres || [ $? = 127 ]; do sleep 0.2; done
` + postgres.ExportSettings("track_activities=off", "pg_stat_statements.track_utility=off", "synchronous_commit=local") + `
{ read -r server; read -r _; read -r _; read -r _; read -r socket; } <"$PGDATA/postmaster.pid"
sql() { psql -XqwAt -h "$socket" -U postgres -d postgres -v ON_ERROR_STOP=1 -v VERBOSITY=terse "$@"; }
if ! sql -c '' 2>/dev/null; then
  rules=$PGDATA/pg_hba.conf
  { echo 'local all postgres trust'; cat "$rules"; } >"$rules.new"
  sync "$rules.new" || true
  mv "$rules.new" "$rules"
  kill -HUP "$server"
  for try in 1 2 3 4 5 6 7 8 9; do sql -c '' 2>/dev/null && break; sleep 0.2; done
fi
`

// postgresOwner makes the owner and its database at the first start, and the rule that admits it, which the image's entrypoint adds
// only if it is not interrupted. The role comes last, so that an interrupted start is repeated.
// Before version 16, a role that may create roles could join those that run programs as the server, unless they count as superusers.
const postgresOwner = `if [ "$(sql -c "SELECT count(*) FROM pg_roles WHERE rolname = 'app'")" = 0 ]; then
  if [ "$(sql -c "SELECT count(*) FROM pg_database WHERE datname = 'app'")" = 0 ]; then
    if [ "$(sql -c 'SELECT count(*) FROM pg_stat_user_tables')" != 0 ]; then
      echo 'the data is of a database whose apps were the superuser: see "Older databases" in the manual on upgrades'
      exit 2
    fi
    sql -c 'CREATE DATABASE app'
  fi
  if ! grep -Eq '^host[[:space:]]+all[[:space:]]+all[[:space:]]+all' "$PGDATA/pg_hba.conf"; then
    printf '\nhost all all all scram-sha-256\n' >>"$PGDATA/pg_hba.conf"
    kill -HUP "$server"
  fi
  sync "$PGDATA/pg_hba.conf" || true
  for name in $APP_EXTENSIONS; do
    echo 'SET search_path = public; CREATE EXTENSION IF NOT EXISTS :"name" CASCADE' | sql -d app -v name="$name"
  done
  sql -d app -1 -f - <<'END'
CREATE ROLE app LOGIN CREATEDB CREATEROLE IN ROLE pg_read_all_stats;
ALTER DATABASE app OWNER TO app;
SELECT 'ALTER SCHEMA public OWNER TO app' WHERE current_setting('server_version_num')::int < 150000 \gexec
SELECT 'ALTER ROLE app SET createrole_self_grant = ''set, inherit''' WHERE current_setting('server_version_num')::int >= 160000 \gexec
UPDATE pg_authid SET rolsuper = true WHERE current_setting('server_version_num')::int < 160000
  AND rolname IN ('pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files');
END
fi
`

// postgresPassword has psql read a role's password from the environment, so that it is quoted, and on no command line.
func postgresPassword(role, variable string) string {
	return fmt.Sprintf("sql <<'END'\n\\set password `printf %%s \"$%s\"`\nALTER ROLE %s LOGIN PASSWORD :'password';\nEND\n", variable, role)
}

// postgresHook returns what runs after each start of the server.
func postgresHook(job *model.Job) *model.TaskHook {
	script := replicas.HookGuard + postgresLogin + postgresPassword("postgres", "POSTGRES_PASSWORD")
	if hasOwner(job) {
		script += postgresOwner + postgresPassword("app", "APP_PASSWORD")
	}
	return &model.TaskHook{Command: "/bin/sh", Args: []string{"-c", script + replicas.HookCleanup}}
}

// renewScripts gives the job of a tuned PostgreSQL database the scripts of this version. It does nothing for another engine.
func renewScripts(job *model.Job) {
	if apps.IsPostgres(job) {
		serverOf(job).Task.PostStart = postgresHook(job)
		replicas.RenewScript(job)
	}
}

func tunePostgres(job *model.Job, t *model.Task) {
	if t.Env == nil {
		t.Env = map[string]string{}
	}
	t.Env["PG_GRANDPARENT_PID"] = "1" // the lock file of a server that ran without an init names that process, which is no rival
	config := postgresConfig
	if hasOwner(job) {
		config += postgresTLS
		t.User = "postgres" // the server refuses a key that belongs to another user
		t.Env["POSTGRES_DB"], t.Env["POSTGRES_INITDB_ARGS"] = "app", "--data-checksums --auth-host=scram-sha-256"
		addTemplate(job, t, "secrets/server.crt", "{{ $v."+itemCertificate+" }}")
		addTemplate(job, t, "secrets/server.key", "{{ $v."+itemKey+" }}").Perms = "0600"
	}
	addTemplate(job, t, "secrets/postgresql.conf", config)
	addArgs(t, "postgres", "-c", "config_file=/secrets/postgresql.conf")
	mounts, _ := t.Config["tmpfs"].([]any)
	t.Config["tmpfs"] = append(mounts, "/var/run/postgresql:size=1m,mode=1777") // not every image has the socket's directory

	g := job.TaskGroups[0] // previews had a task that set the password
	g.Tasks = slices.DeleteFunc(g.Tasks, func(other *model.Task) bool { return other.Name == "password" && other.Lifecycle != nil })
}

// selfSigned returns a certificate for a host and its key, as PEM. It lasts as long as the database, since nothing renews it.
func selfSigned(host string) (certificate, key string, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}
	form := &x509.Certificate{
		Subject: pkix.Name{CommonName: host}, DNSNames: []string{host}, NotBefore: time.Now().AddDate(0, 0, -1), NotAfter: time.Now().AddDate(100, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	signed, err := x509.CreateCertificate(rand.Reader, form, form, private.Public(), private)
	if err != nil {
		return "", "", err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return "", "", err
	}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return encode("CERTIFICATE", signed), encode("PRIVATE KEY", secret), nil
}
