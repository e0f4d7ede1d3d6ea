package rules_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rules"
)

// scaledJob parses a job whose scaling block has the given body. Statements are separated by semicolons.
func scaledJob(t *testing.T, body string) *model.Job {
	t.Helper()
	lines := strings.NewReplacer(";", "\n", "{", "{\n", "}", "\n}\n").Replace(body)
	file, err := jobspec.Parse("j.hcl", []byte(`job "j" {
	  group "g" {
	    network {
	      port "http" {}
	    }
	    scaling {
	      max = 9
	      `+lines+`
	    }
	    task "t" { driver = "raw_exec" }
	  }
	}`), jobspec.Options{})
	if err != nil {
		t.Fatal(err)
	}
	file.Job.Canonicalize()
	return file.Job
}

func TestAutoscaling(t *testing.T) {
	for body, want := range map[string]string{
		`cpu = 70; memory = 150`:                             "",
		`cpu = 70; metric "cpu" {task = "t"; average = 200}`: "",
		`metric "jobs:open" {port = "http"; path = "/m?a=b"; labels {q = "a"}; average = 0.5}`: "",
		`min = 0; metric "queue" {query = "sum(q)"; value = 30}`:                               "",
		`min = 0; schedule {days = ["fri-Mon"]; from = "22:00"; to = "6:00"; min = 2}`:         "",
		`cpu = 70; down {select = "min"; limit {percent = 10; per = "1m"}}`:                    "",

		`cpu = -1`:                             "scaling.cpu: must be a percentage",
		`min = 0; cpu = 70`:                    `idle = "15m" in its route`,
		`requests = 10`:                        `scaling.requests: requests is counted by the ingress, and group "g" has no route`,
		`cpu = 70; policy {cooldown = "1m"}`:   "would fight",
		`up {window = "1m"}`:                   "no effect without a target",
		`cpu = 70; metric "cpu" {percent = 5}`: `metric["cpu"]: the metric "cpu" has two targets`,

		`metric "cpu" {}`:                                             "exactly one target",
		`metric "cpu" {percent = 5; average = 5}`:                     "exactly one target",
		`metric "cpu" {value = 5}`:                                    "no single value",
		`metric "cpu" {average = -5}`:                                 ".average: must be a number from",
		`metric "cpu" {percent = 5; task = "u"}`:                      `has no task "u"`,
		`metric "cpu" {percent = 5; path = "/m"}`:                     "add a port",
		`metric "disk" {average = 5}`:                                 `does not measure "disk"`,
		`metric "a\nb" {average = 5; query = "q"}`:                    "printable text",
		`metric "q" {percent = 5; query = "q"}`:                       "only for cpu and memory",
		`metric "q" {average = 5; query = " "}`:                       "blank",
		`metric "q" {average = 5; query = "q"; task = "t"}`:           "task is only for",
		`metric "q" {average = 5; query = "q"; port = "http"}`:        "cannot both be set",
		`metric "q" {average = 5; port = "admin"}`:                    `no port with the label "admin"`,
		`metric "q" {average = 5; port = "70000"}`:                    "a port must be",
		`metric "q-1" {average = 5; port = "80"}`:                     "not the name of a Prometheus metric",
		`metric "q" {average = 5; port = "80"; path = "@example"}`:    "not the path of a URL",
		`metric "q" {average = 5; port = "80"; labels {a-b = "web"}}`: "not the name of a Prometheus label",

		`metric "q" {average = 5; query = "` + strings.Repeat("q", 4097) + `"}`: "4097 bytes are too many",
		strings.Repeat(`metric "cpu" {percent = 5}`, 17):                        "17 metrics are too many",

		`schedule {days = ["mo"]; from = "8:00"; to = "9:00"; min = 2}`:      `schedule[0].days: "mo" is not a day`,
		`schedule {from = "8"; to = "9:00"; min = 2}`:                        `.from: "8" is not a time of day`,
		`schedule {from = "8:00"; to = "25:00"; min = 2}`:                    `.to: "25:00" is not a time of day`,
		`schedule {from = "8:00"; to = "08:00"; min = 2}`:                    "ends when it begins",
		`schedule {from = "8:00"; to = "9:00"; min = 10}`:                    "from 1 to scaling's max of 9, not 10",
		`schedule {from = "8:00"; to = "9:00"; min = 2; time_zone = "Mars"}`: `no time zone "Mars"`,

		`cpu = 70; down {window = "2h"}`:                      "down.window: must be from 0s to 1h",
		`cpu = 70; down {tolerance = 10}`:                     "a fraction from 0 to 1, not 10",
		`cpu = 70; up {select = "Max"}`:                       "one of: max, min, disabled",
		`cpu = 70; up {limit {per = "1m"}}`:                   "exactly one of instances and percent",
		`cpu = 70; up {limit {instances = 1}}`:                "limit[0].per: must be from 1s to 30m",
		`cpu = 70; down {limit {percent = 200; per = "15s"}}`: "must be from 1 to 100,",
	} {
		wantProblem(t, scaledJob(t, body), want)
	}
}

func TestWhatIsNotAutoscaled(t *testing.T) {
	for want, change := range map[string]func(*model.Job, *model.TaskGroup){
		"only a service is scaled": func(j *model.Job, _ *model.TaskGroup) { j.Type = model.JobTypeBatch },
		"a gang runs whole":        func(_ *model.Job, g *model.TaskGroup) { g.Gang = &model.GangConfig{} },
		"a task has no count":      func(_ *model.Job, g *model.TaskGroup) { g.Tasks[0].ScalingPolicies = []*model.ScalingPolicy{{CPU: 70}} },
		"tolerance: must be":       func(_ *model.Job, g *model.TaskGroup) { g.Scaling.Up = &model.ScalingPace{Tolerance: math.NaN()} },
		"not NaN": func(_ *model.Job, g *model.TaskGroup) {
			g.Scaling.Metrics = []*model.ScalingMetric{{Name: "memory", Average: math.NaN()}}
		},
	} {
		j := scaledJob(t, "cpu = 70")
		change(j, j.TaskGroups[0])
		if got := fmt.Sprint(rules.Problems(j)); !strings.Contains(got, want) {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestDefaultsOfUpAndDown(t *testing.T) {
	s := scaledJob(t, `cpu = 70; up {}; down {}`).TaskGroups[0].Scaling
	if s.Up.Window != 0 || s.Down.Window != 5*time.Minute || s.Up.Tolerance != 0.1 || s.Down.Tolerance != 0.1 {
		t.Errorf("empty blocks: %+v and %+v", s.Up, s.Down)
	}
	s = scaledJob(t, `cpu = 70; down {window = "0s"; tolerance = 0}`).TaskGroups[0].Scaling
	if s.Up != nil || s.Down.Window != 0 || s.Down.Tolerance != 0 {
		t.Errorf("explicit zeros: %+v and %+v", s.Up, s.Down)
	}
}

// wantProblem checks that the job has one problem, which contains want, or none if want is empty.
func wantProblem(t *testing.T, j *model.Job, want string) {
	t.Helper()
	got := rules.Problems(j)
	if want == "" && len(got) == 0 || want != "" && len(got) == 1 && strings.Contains(got[0].String(), want) {
		return
	}
	t.Errorf("%v, want %q", got, want)
}
