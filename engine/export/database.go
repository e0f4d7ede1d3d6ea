package export

import (
	"cmp"
	"context"
	"io"
	"path"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// loading says how the official image of a database takes in a dump at its first start.
type loading struct {
	dump string
	// script runs once, even if it fails. So it leaves a mark, without which the database never counts as healthy.
	script, mark string
}

var loadings = map[string]loading{
	"postgres": {
		// The dump has the whole server, with its roles, so that the apps stay no superusers and row-level security holds.
		dump: "postgres.sql", mark: `"$PGDATA/.loaded"`,
		script: `sed '1,/^CREATE ROLE postgres;$/{/^CREATE ROLE postgres;$/d;}' /export/postgres.sql |
  psql -Xq -o /dev/null -v ON_ERROR_STOP=1 -U postgres -d postgres`,
	},
	"mariadb": {
		dump: "mariadb.sql", mark: "/var/lib/mysql/.loaded",
		script: `MYSQL_PWD="$MARIADB_ROOT_PASSWORD" mariadb -u root --binary-mode --max-allowed-packet=1G "$MARIADB_DATABASE" </export/mariadb.sql`,
	},
	"valkey": {dump: "dump.rdb"},
}

const valkeyStart = `if [ -e /export/dump.rdb ] && [ ! -e /data/dump.rdb ]; then cp /export/dump.rdb /data/new; mv /data/new /data/dump.rdb; fi
exec valkey-server --dir /data --save '10 1' --requirepass "$REDISCLI_AUTH"`

// addDatabase keeps a database's name and login, so that the app's URLs stay right.
func (p *project) addDatabase(ctx context.Context, name string) error {
	job, _, err := p.client.Jobs().Get(ctx, name, nil)
	if err != nil {
		return err
	}
	u, dir := apps.Units(job)[0], "databases/"+name
	l, known := loadings[job.Meta[apps.MetaDatabase]]
	if !known || len(u.Task.VolumeMounts) == 0 || scriptCheck(u.Task) == nil {
		return model.Errorf(model.CodeInvalid, "its job is not as steppe db create makes it: use steppe db dump, and detach it")
	}
	v, err := p.valuesOf(ctx, u)
	if err != nil {
		return err
	}
	dockerfile, err := p.saveImage(ctx, u.Image(), dir)
	if err != nil {
		return err
	}
	volume, ready := p.volumeName(name+apps.DataSuffix), shellLine(append([]string{scriptCheck(u.Task).Command}, scriptCheck(u.Task).Args...))
	p.volumes[volume] = fields{}
	s := fields{
		"build": "./" + dir, "restart": "unless-stopped", "stop_grace_period": "30s", "expose": []string{u.Task.Services[0].PortLabel},
		"volumes": []string{volume + ":" + u.Task.VolumeMounts[0].Destination},
	}
	files := map[string]string{"Dockerfile": cmp.Or(dockerfile, "FROM "+u.Image()+"\n")}
	p.configure(job, v, s, files)
	if p.Dump != nil {
		p.Say("Dumping the database %s", name)
		if err := p.writeFile(dir+"/"+l.dump, func(w io.Writer) error { return p.dump(ctx, name, w) }); err != nil {
			return err
		}
		files["Dockerfile"] += "COPY --chmod=755 " + l.dump + " /export/\n" // some builders give the directory that mode too
		if l.script != "" {
			files["load.sh"] = "#!/bin/sh\nset -e\n" + l.script + "\ntouch " + l.mark + "\n"
			files["Dockerfile"] += "COPY --chmod=755 load.sh /docker-entrypoint-initdb.d/\n"
			ready = "test -e " + l.mark + " && " + ready
		}
	}
	s["healthcheck"] = fields{"test": ready, "interval": "2s", "start_period": "30m"}
	for file, text := range files {
		if err := p.writeText(dir+"/"+file, text); err != nil {
			return err
		}
	}
	p.services[name] = s
	return p.addEnv(name, s, v.env)
}

func (p *project) dump(ctx context.Context, name string, w io.Writer) error {
	lacks, err := p.Dump(ctx, name, w)
	for _, what := range lacks {
		p.leave("%s (of %s)", what, name)
	}
	return err
}

// configure adds what an engine needs to a database's variables, its service and the files of its build.
func (p *project) configure(job *model.Job, v *values, s fields, files map[string]string) {
	switch job.Meta[apps.MetaDatabase] {
	case "postgres":
		v.env["POSTGRES_USER"], v.env["POSTGRES_DB"] = "postgres", "postgres"
		if p.Dump == nil { // without a dump, only the image can make the apps' login
			v.env["POSTGRES_USER"], v.env["POSTGRES_DB"] = apps.LoginOf(job)
			v.env["POSTGRES_PASSWORD"] = cmp.Or(v.env["APP_PASSWORD"], v.env["POSTGRES_PASSWORD"])
			p.leave("the limits of the database's user, who is the superuser in an export without data (of %s)", job.ID)
		}
		delete(v.env, "APP_PASSWORD")
		s["shm_size"], s["stop_signal"] = "256m", "SIGINT"
		for t, text := range v.files {
			if name := path.Base(t.DestPath); strings.HasPrefix(name, "server.") {
				files[name] = text
			}
		}
		if files["server.key"] != "" { // the app may insist on TLS
			files["Dockerfile"] += "COPY --chown=postgres --chmod=600 server.crt server.key /etc/\n"
			s["command"] = "postgres -c ssl=on -c ssl_cert_file=/etc/server.crt -c ssl_key_file=/etc/server.key"
		}
	case "mariadb":
		delete(v.env, "INNODB_POOL_MB")
		s["command"] = "mariadbd --max-allowed-packet=1G"
	case "valkey":
		s["user"], s["command"] = "999", []string{"sh", "-ec", valkeyStart}
	}
}
