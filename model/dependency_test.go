package model

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// job builds a job of groups, each "name: target condition, ...", where a target is a
// group, or job.group, or job. for all of another job's.
func job(id, kind string, groups ...string) *Job {
	j := NewJob(kind)
	j.ID, j.Name = id, id
	for _, text := range groups {
		name, list, _ := strings.Cut(text, ":")
		if name == "*" {
			j.DependsOn = dependencies(list)
			continue
		}
		j.TaskGroups = append(j.TaskGroups, &TaskGroup{Name: name, Count: 1, DependsOn: dependencies(list)})
	}
	return j
}

func dependencies(list string) []*Dependency {
	var out []*Dependency
	for _, text := range strings.Split(list, ",") {
		f := strings.Fields(text)
		if len(f) == 0 {
			continue
		}
		d := &Dependency{Name: f[0]}
		if len(f) > 1 {
			d.Condition = f[1]
		}
		if other, group, ok := strings.Cut(f[0], "."); ok {
			d.Job, d.Group = other, group
		}
		out = append(out, d)
	}
	return out
}

func TestProblems(t *testing.T) {
	for _, tt := range []struct {
		name string
		job  *Job
		want string // "" for none
	}{
		{"none", job("j", "service", "web", "db"), ""},
		{"in order", job("j", "service", "web: db", "db"), ""},
		{"of another job", job("j", "service", "web: pg.db started", "*: etl. completed"), ""},
		{"unknown", job("j", "service", "web: dbb", "db"), `job.group["web"].depends_on["dbb"]: the job has no group "dbb" (the job's other groups: db;`},
		{"itself", job("j", "service", "web: web"), `group "web" would wait for itself`},
		{"its own job", job("j", "service", "web: j."), "the job would wait for itself"},
		{"its own job by name", job("j", "service", "web: j.db", "db"), ""},
		{"two in a circle", job("j", "service", "web: db", "db: web"), "web → db → web"},
		{"three in a circle", job("j", "service", "a", "b: c", "c: d", "d: b"), "b → c → d → b"},
		{"completed", job("j", "service", "web: db completed", "db"), "a service job does not complete"},
		{"healthy batch", job("j", "batch", "web: db", "db"), `nothing of a batch job is ever called healthy (condition = "completed" or "started")`},
		{"batch", job("j", "batch", "web: db completed", "db"), ""},
		{"condition", job("j", "service", "web: db ready", "db"), `"ready" is not a valid value (one of: started, healthy, completed)`},
		{"job without a job", job("j", "service", "web", "*: db"), "a dependency of the whole job is one on another job"},
		{"twice", job("j", "service", "web: db, db", "db"), `the label "db" is used twice`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := tt.job.DependencyProblems()
			switch {
			case tt.want == "" && len(got) == 0:
			case tt.want == "" || len(got) == 0 || !strings.Contains(got[0].String(), tt.want):
				t.Errorf("%v, want %q", got, tt.want)
			}
		})
	}
}

func TestDependencyCheck(t *testing.T) {
	jobs := map[string]*Job{}
	lookup := func(_, id string) *Job { return jobs[id] }
	register := func(j *Job, want string) {
		t.Helper()
		err := j.CheckDependencyCycle(lookup)
		if want == "" && err == nil {
			jobs[j.ID] = j
			return
		}
		if want == "" || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	register(job("web", "service", "front: pg.db, cache.", "back: later."), "")
	register(job("pg", "service", "db", "backup: web.front"), "") // not a cycle, since dependencies are between groups
	register(job("cache", "service", "redis: pg.backup"), `job "cache" would wait for itself: redis → pg.backup → web.front → redis`)
	register(job("later", "service", "x", "*: web."), `would wait for itself: x → web.back → x`)
	register(job("later", "service", "x", "*: web.front"), "")
	if err := job("w", "service", "a: pg.db completed").CheckConditions(lookup); err == nil ||
		!strings.Contains(err.Error(), "a service job does not complete") {
		t.Errorf("%v", err)
	}
}

// TestCheckIsBounded: a chain that is too long is refused, not followed.
func TestCheckIsBounded(t *testing.T) {
	lookup := func(_, id string) *Job {
		var n int
		fmt.Sscanf(id, "j%d", &n)
		return job(id, "service", fmt.Sprintf("g: j%d.g", n+1))
	}
	if err := lookup("", "j0").CheckDependencyCycle(lookup); err == nil || !strings.Contains(err.Error(), "too many to be sure") {
		t.Errorf("%v", err)
	}
}

// TestNoCycleIsAdmitted registers random jobs, and checks that a job is accepted exactly if the groups can still be
// sorted topologically.
func TestNoCycleIsAdmitted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		jobs := map[string]*Job{}
		for range rapid.IntRange(1, 12).Draw(t, "writes") {
			id := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "id")
			var groups []string
			for _, g := range []string{"x", "y", "z"}[:rapid.IntRange(1, 3).Draw(t, "groups")] {
				list := rapid.SliceOfN(rapid.SampledFrom([]string{"a.", "b.", "c.", "a.x", "b.y", "c.z", "a.y", "b.x"}), 0, 2).Draw(t, "on")
				groups = append(groups, g+": "+strings.Join(list, ","))
			}
			j := job(id, "service", groups...)
			next := map[string]*Job{id: j}
			for k, v := range jobs {
				if k != id {
					next[k] = v
				}
			}
			err := j.CheckDependencyCycle(func(_, id string) *Job { return jobs[id] })
			if ok := ordered(next); ok != (err == nil) {
				t.Fatalf("%v, in order: %v", err, ok)
			}
			if err == nil {
				jobs = next
			}
		}
	})
}

// ordered reports whether the groups can be sorted topologically, by repeatedly removing those without remaining
// dependencies.
func ordered(jobs map[string]*Job) bool {
	left := map[GroupKey]bool{}
	for _, j := range jobs {
		for _, g := range j.TaskGroups {
			left[GroupKey{j.Namespace, j.ID, g.Name}] = true
		}
	}
	for again := true; again; {
		again = false
		for k := range left {
			j := jobs[k.Job]
			free := true
			for _, d := range j.DependenciesOf(j.Group(k.Group)) {
				for other := range left {
					free = free && !(other.Job == d.Job && (d.Group == "" || d.Group == other.Group))
				}
			}
			if free {
				delete(left, k)
				again = true
			}
		}
	}
	return len(left) == 0
}
