package written

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

// treeWith returns a directory with some files. Those that begin with a plus are SQLite databases.
func treeWith(t *testing.T, names string) string {
	t.Helper()
	database, err := os.ReadFile("testdata/rows-closed/data/todos.db")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name := range strings.FieldsSeq(names) {
		content := []byte("text")
		if plain, isSQLite := strings.CutPrefix(name, "+"); isSQLite {
			name, content = plain, database
		}
		if err := os.MkdirAll(filepath.Dir(dir+name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(dir+name, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestWhatCountsAsData(t *testing.T) {
	for name, c := range map[string]struct{ image, written, want string }{
		"Django": {
			"/app/manage.py", "+/app/db.sqlite3 /app/media/cats/1.png /app/staticfiles/admin/icon.png /app/shop/__pycache__/a.pyc",
			"/app/db.sqlite3 sqlite, /app/media folder",
		},
		"collected static files": {"/app/manage.py", "/app/static/admin/base.css /app/static/admin/img/logo.png", ""},
		"uploads among static files": {
			"/app/app.py /app/static/site.css", "/app/static/uploads/cat.png +/app/instance/app.db", "/app/instance folder, /app/static/uploads folder",
		},
		"Rails": {
			"/rails/storage/.keep /rails/db/schema.rb", "+/rails/storage/production.sqlite3 /rails/storage/ab/cd/abcdef /rails/log/production.log",
			"/rails/storage folder",
		},
		"SQLite beside migrations": {
			"/app/db/migrate/1.rb /app/prisma/schema.prisma", "+/app/db/app.db +/app/prisma/dev.db", "/app/db/app.db sqlite, /app/prisma/dev.db sqlite",
		},
		"Laravel without uploads": {
			"/app/storage/.gitignore", "/app/storage/logs/laravel.log /app/storage/framework/sessions/abc /app/storage/framework/views/1.php", "",
		},
		"a build at the start": {"/app/index.js", "/app/dist/main.js /app/build/static/media/logo.png /app/.next/server/page.html", ""},
		"uploads in a build": {
			"/app/index.js", "/app/dist/main.js /app/dist/uploads/cat.png +/app/.tmp/data.db", "/app/.tmp/data.db sqlite, /app/dist/uploads folder",
		},
		"logs, caches and settings": {
			"/app/index.js", "/app/out.log.1 /app/cache/1.png +/app/cache.db /app/env.js /etc/app/app.conf /app/run/state.json /app/starts", "",
		},
		"the state of tools": {
			"/usr/bin/caddy", "/data/caddy/instance.uuid /config/caddy/autosave.json +/root/.pki/nssdb/cert9.db /root/.foo/notes.txt", "",
		},
		"a folder of its own":        {"/app/index.js", "/app/notes/2027/1.md", "/app/notes folder"},
		"a sample upload":            {"/app/uploads/sample.png", "/app/uploads/cat", "/app/uploads folder"},
		"another database":           {"/app/index.js", "/data/dump.rdb /app/data/todos.json", "/app/data exclusive, /data exclusive"},
		"a committed JSON database":  {"/app/data/db.json", "/app/data/db.json", "/app/data exclusive"},
		"code in /data":              {"/data/main.py", "+/data/app.db /data/uploads/cat", "/data/app.db sqlite, /data/uploads folder"},
		"uploads among the image's":  {"/app/public/images/logo.png", "/app/public/images/cat.png", "/app/public/images among-code"},
		"a database among the code":  {"/app/index.js", "/app/db.json /app/uploads/cat", "/app/db.json file, /app/uploads folder"},
		"JSON beside the image's":    {"/app/data/cities.json", "/app/data/todos.json /app/users.csv", "/app/data/todos.json file, /app/users.csv file"},
		"names without a type":       {"/app/index.js", "/app/pastes/3f9a /var/lib/tool/state", "/app/pastes folder"},
		"uploads in a site's folder": {"/app/app.py", "/app/static/cat.png /app/public/images/cat.png", "/app/public/images folder, /app/static among-code"},
		"generated pictures":         {"/app/index.js", "/app/public/assets/logo-abc123.png /app/public/build/a.png", ""},
	} {
		layers := openImage(treeWith(t, c.image))
		found := findData(treeWith(t, c.written), layers)
		layers.close()
		if got := strings.Join(seq.Map(found, func(d apps.Data) string { return d.Path + " " + string(d.Kind) }), ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
