package settings

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
)

func TestStandInsOfURLs(t *testing.T) {
	s := &forkSecrets{draft: &draft{}, standIns: map[string]string{}, replaced: map[string]bool{}}
	password := s.standIn("redis", "REDIS_PASSWORD", "p@ss")
	if got, want := s.standIn("web", "REDIS_URL", "redis://:p%40ss@redis:6379/2?db=1"), "redis://:"+password+"@redis:6379/2?db=1"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, original := range []string{
		"postgres://app:pw@db.example.com/hidden", "https://bot:pw@hooks/hidden", "mongodb://app:pw@mongo/app?tlsKeyPassword=hidden", "redis://hidden",
	} {
		if got := s.standIn("web", "URL", original); strings.Contains(got, "hidden") {
			t.Errorf("%s becomes %s", original, got)
		}
	}
}

func TestAForkLacksASecretThatWasMarkedHarmless(t *testing.T) {
	job := &model.Job{ID: "shop", TaskGroups: []*model.TaskGroup{{Name: "web", Tasks: []*model.Task{{Name: "web"}}}}}
	u := apps.Units(job)[0]
	for _, name := range []string{"PARTNER", "MODE"} {
		u.SetSecret(name, "")
		u.Setting(apps.KindEnv, name).Harmless = true
	}
	s := &forkSecrets{
		draft: &draft{}, fork: &repos.Fork{ForkAccess: repos.ForkAccess{Secrets: []string{"MODE"}}}, code: &Code{},
		standIns: map[string]string{}, replaced: map[string]bool{},
	}
	s.code.Jobs = []*model.Job{job}
	got := s.itemsOf(&model.Variable{Path: u.SecretsPath(false), Items: map[string]string{"PARTNER": "sesame", "MODE": "fast"}}, strings.NewReplacer())
	if got["PARTNER"] == "" || got["PARTNER"] == "sesame" || !s.replaced["PARTNER"] || got["MODE"] != "fast" {
		t.Errorf("the fork gets %v, want a stand-in for PARTNER, and the MODE that it has asked for", got)
	}
}

func TestHoldersOfPasswords(t *testing.T) {
	variables := []*model.Variable{
		{Path: "nomad/jobs/pg", Items: map[string]string{"POSTGRES_PASSWORD": "p@ss"}},
		{Path: "nomad/jobs/web", Items: map[string]string{"DATABASE_URL": "postgres://wiki:p%40ss@pg/wiki", "DB_PASS": "p@ss", "STRIPE_KEY": "sk"}},
	}
	reader := func(id string) *model.Job {
		template := &model.Template{EmbeddedTmpl: `{{ with nomadVar "nomad/jobs/` + id + `" }}{{ end }}`}
		return &model.Job{ID: id, TaskGroups: []*model.TaskGroup{{Name: id, Tasks: []*model.Task{{Name: id, Templates: []*model.Template{template}}}}}}
	}
	if got := holdersOfPasswords(reader("pg"), variables); !slices.Equal(got, []string{"DATABASE_URL", "DB_PASS", "POSTGRES_PASSWORD"}) {
		t.Errorf("the database needs %v", got)
	}
	if got := holdersOfPasswords(reader("web"), variables); len(got) > 0 {
		t.Errorf("the uploads of the web server need %v", got)
	}
}

func TestAForkOfThePastLacksWhatHasBecomeASecret(t *testing.T) {
	earlier := &model.Job{ID: "shop", TaskGroups: []*model.TaskGroup{{Name: "web", Tasks: []*model.Task{{Name: "web"}}}}}
	apps.Units(earlier)[0].SetEnv("PARTNER", "sesame")
	apps.Units(earlier)[0].SetEnv("MODE", "fast")
	now := earlier.Copy()
	apps.Units(now)[0].SetSecret("PARTNER", "")

	code := &Code{Added: map[string][]string{}}
	code.Jobs = []*model.Job{code.Seal(earlier, now)}
	u := apps.Units(code.Jobs...)[0]
	if path := u.SecretsPath(false); len(u.Task.Env) != 1 || !isCopied(code, path) || !slices.Equal(code.Added[path], []string{"PARTNER"}) {
		t.Errorf("the fork has the text %v, and stand-ins for %v", u.Task.Env, code.Added)
	}
}
