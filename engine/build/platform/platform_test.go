package platform

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/text/encoding/unicode"
)

type texts = map[string]string

func readTexts(files texts) (*Settings, error) {
	dir := fstest.MapFS{}
	for name, text := range files {
		dir[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return Read(dir)
}

func expect(t *testing.T, files texts, want Settings) {
	t.Helper()
	if got, err := readTexts(files); err != nil || !reflect.DeepEqual(*got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, &want)
	}
}

func TestExamples(t *testing.T) {
	const dockerfile = "FROM ruby AS base\nENTRYPOINT [\"/enter\", \"a b\"]\nFROM base AS app\nCOPY . .\nFROM base\nENTRYPOINT [\"/test\"]"
	for _, want := range []Settings{{
		File: "render.yaml", Build: "./build.sh", Health: "/up", Port: 10000, Runtime: "python", Volumes: []string{"/app/media"},
		Processes: texts{"web": "gunicorn shop.wsgi", "release": "./manage.py migrate", "mail-queue": "celery worker"},
		Env:       texts{"DEBUG": "False", "PYTHON_VERSION": "3.10"}, Generated: []string{"SECRET_KEY"}, Required: []string{"TOKEN", "DB_USER", "STATS_URL"},
		Databases: []Database{{Engine: "postgres", Parts: true}, {Engine: "valkey", Variable: "BROKER"}},
		LeftOut: []string{
			"render.yaml:13: services.numInstances (see steppe set -count)",
			"render.yaml:22: DB_USER from the user of db (see steppe env set)",
			"render.yaml:23: STATS_URL from the connectionString of stats (see steppe env set)",
			"render.yaml:29: the worker's own value of ROLE (see steppe env set)",
			"render.yaml:32: the cron job report (see steppe cron add)",
			"render.yaml:33: the service docs: deploy it as an app of its own",
			"render.yaml:36: the database stats (see steppe db create)",
		},
	}, {
		File: "fly.toml", Health: "/up", Port: 3000, Dockerfile: "ops/Dockerfile", Target: "app", Volumes: []string{"/data"},
		Processes: texts{"web": "/enter 'a b' rails server", "release": "/enter 'a b' rails db:prepare", "app": "/enter 'a b' sidekiq"},
		Env:       texts{"BANNER": "[café]\na = b"}, BuildArgs: texts{"RUBY": "3"},
		LeftOut: []string{
			"fly.toml:15: the service at port 25", "fly.toml:27: a further health path", "fly.toml:29: a worker's volume (see steppe set -volume)",
		},
	}, {
		File: "railway.json", Health: "/up", Processes: texts{"web": "npm start", "release": "npm run migrate && npm run seed"},
		LeftOut: []string{
			"railway.json:2: dockerfilePath, because this directory has no such file",
			"railway.json:7: deploy.multiRegionConfig.west.numReplicas (see steppe set -count)",
			"railway.json:11: environments.pr",
		},
	}, {
		File: "app.json", Health: "/up", Runtime: "ruby", Databases: []Database{{Engine: "postgres"}, {Engine: "valkey", Variable: "QUEUE_URL"}},
		Env: texts{"THREADS": "5", "FAST": "true"}, Generated: []string{"SECRET"}, Required: []string{"TOKEN"},
		LeftOut: []string{
			"app.json:3: the add-on sendgrid", "app.json:3: the further database jawsdb (see steppe db create)", "app.json:4: the buildpack nodejs",
			"app.json:14: the postdeploy script: run it once after the first release (see steppe exec)",
		},
	}} {
		text, err := os.ReadFile("testdata/" + want.File)
		if err != nil {
			t.Fatal(err)
		}
		windows := "\ufeff" + strings.ReplaceAll(string(text), "\n", "\r\n")
		wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewEncoder().String(windows)
		for _, saved := range []string{string(text), windows, wide} {
			expect(t, texts{want.File: saved, "ops/Dockerfile": dockerfile}, want)
		}
	}
}

func TestOtherAppJSON(t *testing.T) {
	for _, text := range []string{"", `[{"env": 1}]`, `{"expo": {"env": 1},}`, `{"script": "a.js", "env": {"A": "b"}}`, `{"a": {"env": {}}}`} {
		expect(t, texts{"app.json": text}, Settings{})
	}
}

func TestSeveralFiles(t *testing.T) {
	expect(t, texts{"render.yaml": "services: [{type: web}, {type: web}]", "railway.toml": "deploy.startCommand = 'run'", "railway.json": "{"},
		Settings{File: "railway.toml", Processes: texts{"web": "run"}, LeftOut: []string{
			"render.yaml:1: the whole file, because it builds 2 web services from this directory",
			"railway.json:1: the whole file, because railway.toml is used",
		}})
}

func TestRenderProject(t *testing.T) {
	expect(t, texts{"render.yaml": `projects:
- environments:
  - {name: staging, services: [{type: web, runtime: node}]}
  - {name: Production, services: [{type: web, env: Static, rootDir: ./, staticPublishPath: ./dist/}]}`},
		Settings{File: "render.yaml", Static: true, Output: "dist", LeftOut: []string{"render.yaml:3: the environment staging"}})
}

func TestUnknownRuntime(t *testing.T) {
	expect(t, texts{"render.yaml": "services: [{type: web, runtime: pyton}]"},
		Settings{File: "render.yaml", LeftOut: []string{"render.yaml:1: the unknown runtime pyton"}})
}

func TestCommandsThatAreNotWeb(t *testing.T) {
	expect(t, texts{"fly.toml": "processes.app = 'bot'"}, Settings{File: "fly.toml", Processes: texts{"app": "bot"}})
	expect(t, texts{"railway.toml": "[deploy]\nstartCommand = 'report'\ncronSchedule = '0 3 * * *'"},
		Settings{File: "railway.toml", LeftOut: []string{"railway.toml:3: the schedule and its start command (see steppe cron add)"}})
	expect(t, texts{"app.json": `{"scripts": {"dokku": {"predeploy": "migrate"}}}`}, Settings{File: "app.json", Processes: texts{"release": "migrate"},
		LeftOut: []string{"app.json:1: any files that predeploy writes, because it runs as the release command"}})
}

func TestErrorsNameLinesAndNoValues(t *testing.T) {
	const web = "services:\n  - type: web\n    env: static\n"
	for _, c := range [][2]string{
		{"render.yaml:4: this is not YAML", web + "   name: hunter2\n    plan: free\n"},
		{"render.yaml:4: this is not YAML", web + "    name: *hunter2\n    plan: free\n"},
		{"render.yaml:4: this is not YAML", web + "    name: 'hunter2\n    plan: free\n"},
		{"render.yaml:4: type is there twice", web + "    type: worker"},
		{"render.yaml:4: staticPublishPath must", web + "    staticPublishPath: a/../.."},
		{"render.yaml:4: a variable needs a name", web + "    envVars: [{key: A=hunter2}]"},
		{"render.yaml:4: envVars must have keys", web + "    envVars: [A=hunter2]"},
		{"render.yaml:4: the line has an invisible", web + "    buildCommand: npm\u00a0ci"},
		{"render.yaml:2: the line has an invisible", "a:\n  b:\u00a0c\n  d: e"},
		{"render.yaml:1: the line is a Markdown fence", "```yaml\n" + web},
		{"render.yaml:5: a second document", web + "---\na: b"},
		{"render.yaml:1: the file has more", "a: &a [*a, *a]"},
		{"render.yaml:1: the file is larger", strings.Repeat("#", maxBytes+1)},
		{"fly.toml:2: this is not TOML", "[env]\nA = hunter2\nB = 1"},
		{"fly.toml:2: this is not TOML", "[env]\nA = 'hunter2\nB = 1"},
		{"fly.toml:2: the line is not UTF-8", "[env]\nA = '\xe9'"},
		{"fly.toml:2: internal_port must", "[[services]]\ninternal_port = 70000\n[[services]]\ninternal_port = 80"},
		{"fly.toml:3: two processes", "[processes]\na_b = 'x'\na-b = 'y'"},
		{"fly.toml:1: the file has more", strings.Repeat("a.", 100_000) + "a = 1"},
		{"railway.json:2: startCommand must have a single", "{\"deploy\":\n{\"startCommand\": {}}}"},
		{"app.json:2: this is not JSON", "{\"env\":\n{\"A\": hunter2}\n}"},
	} {
		name, _, _ := strings.Cut(c[0], ":")
		_, err := readTexts(texts{name: c[1]})
		if got := fmt.Sprint(err); !strings.HasPrefix(got, c[0]) || strings.Contains(got, "hunter") {
			t.Errorf("%.80q: got %s, want %s", c[1], got, c[0])
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, format := range formats {
		text, _ := os.ReadFile("testdata/" + format.file)
		f.Add(string(text))
	}
	located := regexp.MustCompile(`^[a-z.]+:[1-9]\d*: .+$`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, format := range formats {
			if _, err := readTexts(texts{format.file: text}); err != nil && !located.MatchString(fmt.Sprint(err)) {
				t.Errorf("no line in %q", err)
			}
		}
	})
}

func TestUnreadFilesAreNamed(t *testing.T) {
	expect(t, texts{"Aptfile": "ffmpeg"}, Settings{LeftOut: []string{"Aptfile:1: the whole file. To install its packages, start from steppe build -print"}})
}
