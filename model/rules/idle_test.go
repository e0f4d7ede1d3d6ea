package rules_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model/rules"
)

func TestIdle(t *testing.T) {
	const idle = `route {host = "a"; idle = "10m"}`
	for _, c := range []struct{ job, group, routes, want string }{
		{routes: idle + `route {host = "b"; idle = "10s"} route {host = "c"; redirect {to = "https://a"}}`},
		{routes: `route {host = "a"; idle = "9s"}`, want: "route[0].idle: idle must be at least 10s"},
		{routes: `route {host = "a"; idle = "-1m"}`, want: "at least 10s"},
		{routes: `route {host = "a"; idle = "1m"; weight = 1}`, want: "delete idle or weight"},
		{routes: `route {host = "a"; idle = "1m"; redirect {to = "/"}}`, want: "answers a redirect by itself"},
		{routes: idle + `route {host = "b"}`, want: "route[1]: this route has no idle time"},
		{routes: idle, job: `type = "system"`, want: "this is a system job"},
		{routes: idle, job: `type = "batch"`, want: "this is a batch job"},
		{routes: idle, group: `service {name = "inner"; port = "81"}`, want: `service "inner" is unreachable while`},
		{routes: idle, group: `scaling {min = 0; max = 2; metric "q" {query = "q"; value = 1}}`, want: "scaling.min: no request starts a group"},
	} {
		text := fmt.Sprintf(`job "j" {%s; group "g" {network {mode = "bridge"} %s; service {name = "s"; port = "80"; %s} task "t" {driver = "exec"}}}`,
			c.job, c.group, c.routes)
		file, err := jobspec.Parse("j.hcl", []byte(strings.NewReplacer(";", "\n", "{", "{\n", "}", "\n}\n").Replace(text)), jobspec.Options{})
		if err != nil {
			t.Fatal(err)
		}
		file.Job.Canonicalize()
		got := ""
		for _, p := range append(rules.Problems(file.Job), rules.Cautions(file.Job)...) {
			got += fmt.Sprintf("%s: %s: %s\n", p.Path, p.Message, p.Hint)
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s\ngot %q, want %q", text, got, c.want)
		}
	}
}
