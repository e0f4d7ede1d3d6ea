package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	envFile    = "CACHE_TTL=3600\nTIMEZONE=Europe/Berlin\nDB_PASS=shop\nTENANT=7f3c9a1be204"
	envSecrets = "DB_PASS TENANT"
)

var envValues = map[string]string{"CACHE_TTL": "3600", "TIMEZONE": "Europe/Berlin", "DB_PASS": "shop", "TENANT": "7f3c9a1be204"}

func secretsIn(job *model.Job) string {
	secrets := seq.Select(apps.Units(job)[0].Variables(), func(v apps.Variable) bool { return v.Secret })
	return strings.Join(seq.Map(secrets, func(v apps.Variable) string { return v.Name }), " ")
}

func TestEveryWayGivesTheSameMarks(t *testing.T) {
	for name, c := range map[string]apps.Change{
		"values": {Env: envValues}, "file": {EnvFile: envFile}, "previews": {EnvFile: envFile, Previews: true}, "deploy": {},
	} {
		runBubble(t, name, func(t *testing.T) {
			s := newShop(t, 1)
			s.await(s.begin(deploy("one", web("a"))), apps.Live)
			if name == "deploy" {
				s.await(s.begin(fromFiles(deploy("one", web("b")), apps.Deploy{Env: envValues})), apps.Live)
			} else {
				s.change(c)
			}
			job := s.job("web")
			if c.Previews {
				job = s.store.Snapshot().App(model.DefaultNamespace, "shop").Previews
			}
			s.want("the secrets", secretsIn(job), envSecrets)
		})
	}
}

func TestMarksChangeAndStay(t *testing.T) { bubble(t, testMarksChangeAndStay) }

func testMarksChangeAndStay(t *testing.T) {
	s := newShop(t, 1)
	s.await(s.begin(deploy("one", web("a"))), apps.Live)
	s.change(apps.Change{EnvFile: envFile, Secret: true}) // as earlier versions have stored every file
	s.change(apps.Change{EnvFile: envFile})
	s.want("the secrets after the same file", secretsIn(s.job("web")), "CACHE_TTL DB_PASS TENANT TIMEZONE")

	s.change(apps.Change{MarkPlain: []string{"CACHE_TTL", "TENANT", "TIMEZONE"}})
	s.change(apps.Change{MarkSecret: []string{"TIMEZONE"}})
	s.await(s.begin(fromFiles(deploy("one", web("b")), apps.Deploy{Env: envValues})), apps.Live)
	s.want("the secrets after a deploy", secretsIn(s.job("web")), "DB_PASS TIMEZONE")
	s.want("the values", s.valueOf("TENANT")+" "+s.valueOf("TIMEZONE"), "7f3c9a1be204 Europe/Berlin")

	number, err := s.rollBack(2)
	s.must(nil, err)
	s.await(number, apps.Live)
	s.want("the secrets after a rollback", secretsIn(s.job("web")), "CACHE_TTL DB_PASS TENANT TIMEZONE")
	s.want("the value after a rollback", s.valueOf("TENANT"), "7f3c9a1be204")

	s.wantText(s.set(apps.Change{MarkPlain: []string{"ABSENT"}}), "has no variable ABSENT")
	s.wantText(s.set(apps.Change{MarkPlain: []string{"TENANT"}, MarkSecret: []string{"TENANT"}}), "twice")
}

func TestMarksOfAFilesVariables(t *testing.T) { bubble(t, testMarksOfAFilesVariables) }

func testMarksOfAFilesVariables(t *testing.T) {
	s, job := newShop(t, 1), web("a")
	task := job.TaskGroups[0].Tasks[0]
	task.Env["MODE"], task.Env["PLACE"], task.Templates[0].Envvars = "fast", "${node.datacenter}", true
	task.Templates[0].EmbeddedTmpl = fmt.Sprintf("{{ with nomadVar %q }}\nkey={{ index . \"key\" | toJSON }}\nB={{ .key | toJSON }}\n{{ end }}\n", secretPath)
	s.await(s.begin(deploy("one", job)), apps.Live)
	s.change(apps.Change{MarkPlain: []string{"key"}, MarkSecret: []string{"MODE"}})
	s.want("the secrets", secretsIn(s.job("web")), "B MODE")
	s.want("the values", s.valueOf("key")+" "+s.valueOf("MODE"), "one fast")
	s.wantText(s.set(apps.Change{MarkPlain: []string{"B"}}), "computes B")
	s.wantText(s.set(apps.Change{MarkSecret: []string{"PLACE"}}), "nodes fill in")
}

func TestAForkReplacesWhatIsMarked(t *testing.T) { bubble(t, testAForkReplacesWhatIsMarked) }

func testAForkReplacesWhatIsMarked(t *testing.T) {
	s := newSite(t, 1, func(*cluster, *operations.Kind) {})
	s.open(false)
	for _, c := range []apps.Change{{EnvFile: envFile}, {MarkPlain: []string{"TENANT"}, MarkSecret: []string{"TIMEZONE"}}} {
		ask(s, msg.AppChange, &msg.AppChangeRequest{Name: "shop", Change: c})
		s.complete(kindRelease)
	}
	fork := ask(s, msg.ForkCreate, &msg.ForkRequest{Name: "shop"}).Fork
	s.complete("fork")
	request := &msg.AppValuesRequest{Name: "shop", Names: seq.SortedKeys(envValues)}
	request.Namespace = fork.Namespace
	values := ask(s, msg.AppValues, request).Variables
	replaced := seq.Select(values, func(v apps.Variable) bool { return v.Value != envValues[v.Name] })
	if len(values) != len(envValues) || len(replaced) != 2 || replaced[0].Name != "DB_PASS" || replaced[1].Name != "TIMEZONE" {
		t.Errorf("the fork has %+v", values)
	}
}
