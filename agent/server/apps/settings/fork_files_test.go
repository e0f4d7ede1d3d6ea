package settings

import (
	"slices"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestPasswordInAFile(t *testing.T) {
	variables := []*model.Variable{
		{Path: "compose/wiki/secrets/db", Items: map[string]string{"value": "one\n"}},
		{Path: "compose/wiki/files/pg/keys", Items: map[string]string{"root.txt": "two"}},
		{Path: "nomad/jobs/web", Items: map[string]string{"DATABASE_URL": "postgres://wiki:one@pg/wiki"}},
	}
	task := &model.Task{
		Config: map[string]any{"volumes": []any{"secrets/files/db:/run/secrets/db:ro", "secrets/files/keys:/keys:ro"}},
		Templates: []*model.Template{
			{DestPath: "secrets/files/db", EmbeddedTmpl: `{{ with nomadVar "compose/wiki/secrets/db" }}{{ .value }}{{ end }}`},
			{DestPath: "secrets/files/keys/root.txt", EmbeddedTmpl: `{{ with nomadVar "compose/wiki/files/pg/keys" }}{{ index . "root.txt" }}{{ end }}`},
		},
	}
	job := &model.Job{TaskGroups: []*model.TaskGroup{{Tasks: []*model.Task{task}}}}
	for file, want := range map[string][]string{"/run/secrets/db": {"DATABASE_URL", "db"}, "/keys/root.txt": {"root.txt"}, "/in/the/image": nil} {
		task.Env = map[string]string{"POSTGRES_PASSWORD_FILE": file}
		if got := holdersOfPasswords(job, variables); !slices.Equal(got, want) {
			t.Errorf("%s needs %v", file, got)
		}
	}
}

func TestPlainFiles(t *testing.T) {
	for _, c := range []struct {
		variable, text string
		want           bool
	}{
		{"files/web/nginx.conf", "location / { proxy_pass http://app:80; }", true},
		{"files/pg/init.sql", "CREATE TABLE t (id int PRIMARY KEY);", true},
		{"configs/proxy_config", "listen 80;", true},
		{"secrets/app.conf", "listen 80;", false},
		{"files/cache/redis.conf", "requirepass hunter", false},
		{"files/web/app.yml", "db: postgres://ann:hunter@db", false},
		{"files/web/app.yml", "stripe: Ab3dEf6hIj9kLm2n", false},
		{"files/web/secrets.yml", "stripe: hunter", false},
		{"files/pool/userlist.txt", `"ann" "hunter"`, false},
	} {
		if isPlainFile("compose/wiki/"+c.variable, "value", c.text) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
