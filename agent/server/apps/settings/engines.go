package settings

import (
	"cmp"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// metaVersion is the meta key of the version whose format a database's files have.
const metaVersion = "steppe.database.version"

// engine describes the official image of a database.
type engine struct {
	image, version string
	port, memoryMB int
	// suffix follows an app's name in that of its database.
	suffix string
	// variable receives url, in which the password, the host and the port are filled in.
	variable, url string
	// passwords are the variables that hold the password. check is a shell command.
	passwords []string
	check     string
	// prepare adds the engine's own settings to a task, and returns the path of its data.
	prepare func(t *model.Task, version string) string
}

var engines = map[string]engine{
	"postgres": {
		image: "postgres", version: "17", port: 5432, memoryMB: 512, suffix: "-db",
		variable: "DATABASE_URL", url: "postgresql://postgres:%s@%s:%d/postgres?sslmode=disable",
		passwords: []string{"POSTGRES_PASSWORD"}, check: "pg_isready -h 127.0.0.1 -U postgres", prepare: preparePostgres,
	},
	"mariadb": {
		image: "mariadb", version: "11.4", port: 3306, memoryMB: 512, suffix: "-db",
		variable: "DATABASE_URL", url: "mysql://app:%s@%s:%d/app",
		passwords: []string{"MARIADB_PASSWORD", "MARIADB_ROOT_PASSWORD"},
		check:     `MYSQL_PWD="$MARIADB_PASSWORD" mariadb-admin -h 127.0.0.1 -u app ping`, prepare: prepareMariaDB,
	},
	"valkey": {
		image: "valkey/valkey", version: "8", port: 6379, memoryMB: 256, suffix: "-cache",
		variable: "REDIS_URL", url: "redis://default:%s@%s:%d",
		passwords: []string{"REDISCLI_AUTH"}, check: "valkey-cli ping | grep PONG", prepare: prepareValkey,
	},
}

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

func prepareMariaDB(t *model.Task, _ string) string {
	t.Env = map[string]string{"MARIADB_DATABASE": "app", "MARIADB_USER": "app", "MARIADB_ROOT_HOST": "localhost"}
	return "/var/lib/mysql"
}

// prepareValkey logs every write instead of saving snapshots. `steppe db restore` needs the command DEBUG.
func prepareValkey(t *model.Task, _ string) string {
	config := model.NewTemplate()
	config.DestPath = "secrets/valkey.conf"
	config.EmbeddedTmpl = "dir /data\nappendonly yes\nsave \"\"\nenable-debug-command local\n" +
		fmt.Sprintf("requirepass {{ with nomadVar %q }}{{ .password }}{{ end }}\n", passwordPath(t.Name))
	t.Templates = append(t.Templates, config)
	t.Config["args"] = []any{"valkey-server", "/" + config.DestPath}
	return "/data"
}

// UsualVariable returns the variable that usually gets a database's URL, or "" for another job.
func UsualVariable(job *model.Job) string { return engines[job.Meta[apps.MetaDatabase]].variable }

// passwordPath is the variable with a database's password. Like the volume, it stays when the job is deleted.
func passwordPath(name string) string { return acl.JobVariables + "/" + name }

func volumeName(name string) string { return name + apps.DataSuffix }

// urlOf returns the URL with which apps log in to a database.
func (e engine) urlOf(name, password string) string {
	return fmt.Sprintf(e.url, url.QueryEscape(password), name, e.port)
}

// job returns the job of a database whose name and version are filled in.
func (e engine) job(namespace string, r *apps.NewDatabase) *model.Job {
	job := model.NewJob(model.JobTypeService)
	job.Namespace, job.ID = namespace, r.Name
	job.Meta = map[string]string{apps.MetaDatabase: r.Engine, metaVersion: r.Version}

	g := model.NewTaskGroup(job)
	g.Name = r.Name
	g.Update.MinHealthyTime = time.Second
	g.RestartPolicy.Delay = 2 * time.Second
	g.ReschedulePolicy.MaxDelay = time.Minute
	g.Volumes = map[string]*model.VolumeRequest{
		"data": {Type: model.VolumeTypeHost, Source: volumeName(r.Name), Create: true, AccessMode: model.AccessSingleWriter},
	}

	t := model.NewTask(g)
	t.Name, t.Driver, t.KillTimeout = r.Name, "docker", 30*time.Second
	t.Config = map[string]any{"image": cmp.Or(r.Image, e.image+":"+r.Version)}
	t.Resources.MemoryMB = cmp.Or(r.MemoryMB, e.memoryMB)
	env := model.NewTemplate()
	env.DestPath, env.Envvars = "secrets/env", true
	const value = "={{ .password | toJSON }}\n"
	env.EmbeddedTmpl = fmt.Sprintf("{{ with nomadVar %q }}\n%s{{ end }}\n", passwordPath(r.Name), strings.Join(e.passwords, value)+value)
	t.Templates = []*model.Template{env}
	t.VolumeMounts = []*model.VolumeMount{{Volume: "data", Destination: e.prepare(t, r.Version), PropagationMode: "private"}}
	check := &model.ServiceCheck{
		Name: "ready", Type: "script", Command: "/bin/sh", Args: []string{"-c", e.check + " || exit 2"}, // 1 would be a mere warning
		Interval: 5 * time.Second, Timeout: 5 * time.Second, FailuresBeforeCritical: 3,
	}
	t.Services = []*model.Service{{Name: r.Name, PortLabel: strconv.Itoa(e.port), VirtualPort: e.port, Checks: []*model.ServiceCheck{check}}}

	g.Tasks = []*model.Task{t}
	job.TaskGroups = []*model.TaskGroup{g}
	return job
}
