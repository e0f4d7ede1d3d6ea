package settings

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// engine describes the official image of a database.
type engine struct {
	image, version string
	port, memoryMB int
	// suffix follows an app's name in that of its database.
	suffix string
	// url is filled in with the user, the password, the host, the port and the database.
	url string
	// parts maps the variables that the engine's clients read to the parts of that URL.
	parts map[string]string
	// password and superuser name the environment variables with the passwords of the apps and of the superuser.
	password, superuser string
	// user is the one to which the image's entrypoint changes if it starts as root.
	user string
	// check is a shell command.
	check string
	// prepare adds the engine's own settings to a task, and returns the path of its data.
	prepare func(t *model.Task, version string) string
	// tune adds the settings that are safe for the data of any database, and keeps those that a user has edited in.
	tune func(job *model.Job, t *model.Task)
}

var engines = map[string]engine{
	"postgres": {
		image: "postgres", version: "17", port: postgres.Port, memoryMB: 512, suffix: "-db",
		url:      "postgresql://%s:%s@%s:%d/%s?sslmode=disable", // the only mode that all usual clients take alike
		parts:    map[string]string{"PGHOST": "host", "PGPORT": "port", "PGUSER": "user", "PGPASSWORD": "password", "PGDATABASE": "name"},
		password: "APP_PASSWORD", superuser: "POSTGRES_PASSWORD", user: "postgres",
		check: postgres.ReadyCheck, prepare: preparePostgres, tune: tunePostgres,
	},
	"mariadb": {
		image: "mariadb", version: "11.4", port: 3306, memoryMB: 512, suffix: "-db",
		url:      "mysql://%s:%s@%s:%d/%s",
		parts:    map[string]string{"MYSQL_HOST": "host", "MYSQL_PORT": "port", "MYSQL_USER": "user", "MYSQL_PASSWORD": "password", "MYSQL_DATABASE": "name"},
		password: "MARIADB_PASSWORD", superuser: "MARIADB_ROOT_PASSWORD", user: "mysql",
		check: `MYSQL_PWD="$MARIADB_PASSWORD" mariadb-admin -h 127.0.0.1 -u app ping`, prepare: prepareMariaDB, tune: tuneMariaDB,
	},
	"valkey": {
		image: "valkey/valkey", version: "8", port: 6379, memoryMB: 256, suffix: "-cache",
		url:      "redis://%s:%s@%s:%d%s",
		parts:    map[string]string{"REDIS_HOST": "host", "REDIS_PORT": "port", "REDIS_USER": "user", "REDIS_PASSWORD": "password"},
		password: "REDISCLI_AUTH", user: "999",
		check: "valkey-cli ping | grep PONG", prepare: prepareValkey, tune: tuneValkey,
	},
}

func prepareMariaDB(t *model.Task, _ string) string {
	t.Env = map[string]string{"MARIADB_DATABASE": "app", "MARIADB_USER": "app", "MARIADB_ROOT_HOST": "localhost"}
	return "/var/lib/mysql"
}

// mariaDBPassword sets an account's password before the server accepts connections. The image's entrypoint passes the server's
// options on to a temporary one without a network, in which root must have no password yet.
const mariaDBPassword = `SET @change = CONCAT('ALTER USER IF EXISTS %s IDENTIFIED BY PASSWORD ',
  QUOTE(PASSWORD(FROM_BASE64('{{ $v.%s | print | base64Encode }}'))));
SET @change = IF(@@skip_networking, 'DO 0', @change);
EXECUTE IMMEDIATE @change;
`

// mariaDBSetUp completes a first start that was interrupted, which the image's entrypoint never does. The grant comes last, and
// creates the account, so that this is repeated too.
const mariaDBSetUp = `SET @done = @@skip_networking OR EXISTS (SELECT 1 FROM mysql.user WHERE user = 'app');
EXECUTE IMMEDIATE IF(@done, 'DO 0', 'DROP USER IF EXISTS root@''127.0.0.1'', root@''::1''');
EXECUTE IMMEDIATE IF(@done, 'DO 0', 'CREATE DATABASE IF NOT EXISTS app');
EXECUTE IMMEDIATE IF(@done, 'DO 0', CONCAT('GRANT ALL ON app.* TO app IDENTIFIED BY ', QUOTE(UUID())));
`

// tuneMariaDB leaves room for the server itself, and for the second one that loads a dump. It allows the largest packets, because a row
// takes twice its size in a dump.
func tuneMariaDB(job *model.Job, t *model.Task) {
	addTemplate(job, t, "secrets/passwords.sql",
		mariaDBSetUp+fmt.Sprintf(mariaDBPassword, "app", itemPassword)+fmt.Sprintf(mariaDBPassword, "root@localhost", superuserItem(job)))
	addTemplate(job, t, "local/memory", "INNODB_POOL_MB={{ $mb | subtract 300 | multiply 6 | divide 10 | maximum 16 }}\n").Envvars = true
	addArgs(t, "mariadbd", "--init-file=/secrets/passwords.sql", "--innodb-buffer-pool-size=${INNODB_POOL_MB}M", "--max-allowed-packet=1G")
}

const valkeyConfig = "secrets/valkey.conf"

// prepareValkey logs every write instead of saving snapshots. `steppe db restore` needs the command DEBUG.
func prepareValkey(t *model.Task, _ string) string {
	config := model.NewTemplate()
	config.DestPath = valkeyConfig
	config.EmbeddedTmpl = "dir /data\nappendonly yes\nsave \"\"\nenable-debug-command local\n" +
		fmt.Sprintf("requirepass {{ with nomadVar %q }}{{ .password }}{{ end }}\n", passwordPath(t.Name))
	t.Templates = append(t.Templates, config)
	t.Config["args"] = []any{"valkey-server", "/" + config.DestPath}
	return "/data"
}

// tuneValkey leaves room for the process that rewrites the log. A full server evicts only keys that expire, so a queue loses nothing.
func tuneValkey(job *model.Job, t *model.Task) {
	for _, f := range t.Templates {
		if f.DestPath == valkeyConfig {
			f.EmbeddedTmpl = templateHead(job) + "maxmemory {{ $mb | multiply 6 | divide 10 }}mb\nmaxmemory-policy volatile-lru\n" +
				strings.Replace(f.EmbeddedTmpl, "{{ .password }}", `{{ .password | printf "%q" }}`, 1)
		}
	}
}

// UsualVariable returns the variable that usually gets a database's URL, or "" for another job.
func UsualVariable(job *model.Job) string { return apps.UsualVariable(job.Meta[apps.MetaDatabase]) }

// passwordPath is the variable with a database's password. Like the volume, it stays when the job is deleted.
func passwordPath(name string) string { return acl.JobVariables + "/" + name }

func volumeName(name string) string { return name + apps.DataSuffix }

// urlOf returns the URL with which apps log in to a database.
func (e engine) urlOf(job *model.Job, password string) string {
	user, database := apps.LoginOf(job)
	return fmt.Sprintf(e.url, user, strings.ReplaceAll(url.QueryEscape(password), "+", "%20"), job.ID, e.port, database)
}

// partOf returns a part of that URL, or all of it for "".
func (e engine) partOf(job *model.Job, password, part string) string {
	user, database := apps.LoginOf(job)
	return map[string]string{
		"": e.urlOf(job, password), "host": job.ID, "port": strconv.Itoa(e.port), "user": user, "password": password, "name": database,
	}[part]
}

// hasOwner reports whether a database's superuser has a password of its own, which its apps do not know.
func hasOwner(job *model.Job) bool { return job.Meta[apps.MetaOwner] != "" }

// superuserItem returns the item of a database's variable that has the superuser's password.
func superuserItem(job *model.Job) string {
	if hasOwner(job) {
		return itemSuperuser
	}
	return itemPassword
}

// addTemplate gives a task a file. Its text may use $v for the database's variable, and $mb for its memory.
func addTemplate(job *model.Job, t *model.Task, path, text string) *model.Template {
	f := model.NewTemplate()
	f.DestPath, f.EmbeddedTmpl, f.ErrMissingKey = path, templateHead(job)+text, new(true)
	t.Templates = append(t.Templates, f)
	return f
}

func templateHead(job *model.Job) string {
	return fmt.Sprintf(`{{ $v := nomadVar %q }}{{ $mb := env "NOMAD_MEMORY_LIMIT" | parseInt }}`, passwordPath(job.ID))
}

// addArgs makes a task start its server with options. Those that a user has edited in follow, so that they win, or else those
// of the image, whose extension may need them.
func addArgs(t *model.Task, server string, options ...any) {
	args, _ := t.Config["args"].([]any)
	if t.Config["command"] != nil {
		t.Config["args"] = append(options, args...)
		return
	}
	if len(args) == 0 && t.Config["labels"] == nil {
		t.Config["labels"] = map[string]any{footprint.KeepsArgs: "true"}
	}
	program := any(server)
	if len(args) > 0 && !strings.HasPrefix(fmt.Sprint(args[0]), "-") {
		program, args = args[0], args[1:]
	}
	t.Config["args"] = slices.Concat([]any{program}, options, args)
}

// job returns the bare job of a database whose name and version are filled in. renew completes it.
func (e engine) job(namespace string, r *apps.NewDatabase, owned bool) *model.Job {
	job := model.NewJob(model.JobTypeService)
	job.Namespace, job.ID = namespace, r.Name
	job.Meta = map[string]string{apps.MetaDatabase: r.Engine, apps.MetaVersion: r.Version}
	if owned {
		job.Meta[apps.MetaOwner] = "app"
	}

	g := model.NewTaskGroup(job)
	g.Name = r.Name
	g.Update.MinHealthyTime = time.Second
	g.RestartPolicy.Delay = 2 * time.Second
	g.ReschedulePolicy.MaxDelay = time.Minute
	g.Volumes = map[string]*model.VolumeRequest{
		"data": {Type: model.VolumeTypeHost, Source: volumeName(r.Name), Create: true, SizeMB: r.SizeMB, AccessMode: model.AccessSingleWriter},
	}

	t := model.NewTask(g)
	t.Name, t.Driver, t.KillTimeout = r.Name, "docker", 30*time.Second
	t.Config = map[string]any{"image": cmp.Or(r.Image, e.image+":"+r.Version)}
	t.Resources.MemoryMB = cmp.Or(r.MemoryMB, e.memoryMB)
	const line = "%s={{ .%s | toJSON }}\n"
	passwords := fmt.Sprintf(line, e.password, itemPassword)
	if e.superuser != "" {
		passwords += fmt.Sprintf(line, e.superuser, superuserItem(job))
	}
	env := model.NewTemplate()
	env.DestPath, env.Envvars, env.ErrMissingKey = "secrets/env", true, new(true)
	env.EmbeddedTmpl = fmt.Sprintf("{{ with nomadVar %q }}\n%s{{ end }}\n", passwordPath(r.Name), passwords)
	t.Templates = []*model.Template{env}
	t.VolumeMounts = []*model.VolumeMount{{Volume: "data", Destination: e.prepare(t, r.Version), PropagationMode: "private"}}
	check := &model.ServiceCheck{
		Name: "ready", Type: "script", Command: "/bin/sh", Args: []string{"-c", e.check + " || exit 2"}, // 1 would be a mere warning
		Interval: 5 * time.Second, Timeout: 15 * time.Second, FailuresBeforeCritical: 3, // a slow server is better than none
	}
	t.Services = []*model.Service{{Name: r.Name, PortLabel: strconv.Itoa(e.port), VirtualPort: e.port, Checks: []*model.ServiceCheck{check}}}

	g.Tasks = []*model.Task{t}
	job.TaskGroups = []*model.TaskGroup{g}
	return job
}
