// Package jobcheck finds, without an agent, the errors for which a node would reject a job's tasks: unknown
// drivers, invalid templates, and settings that do not fit a built-in driver's schema. It uses the drivers' own
// schemas and the node's own decoder.
package jobcheck

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/typo"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins/host"
)

// containerDrivers are the names under which the container driver runs tasks.
var containerDrivers = []string{"container", "docker", "podman", "cri"}

// decoders holds the config decoders of the built-in drivers, by their names in job files.
var decoders = sync.OnceValue(func() map[string]*host.Decoder {
	specs, err := schemas()
	if err != nil {
		panic("the schemas of the built-in drivers: " + err.Error())
	}
	out := map[string]*host.Decoder{}
	for name, spec := range specs {
		if out[name], err = host.NewDecoder(spec); err != nil {
			panic("the schema of a built-in driver: " + err.Error())
		}
	}
	for _, name := range containerDrivers {
		out[name] = out["container"]
	}
	return out
})

// replaceable is the name of a built-in driver that an external plugin with a different schema may replace. So errors in its
// config are reported only as warnings.
const replaceable = "podman"

// Findings holds problems, which keep a task from starting, and cautions, which might.
type Findings struct {
	Problems, Cautions []model.Problem

	deadline time.Time
	cut      bool
}

// maxTime bounds checking one job. Nodes check the rest when they start its tasks.
const maxTime = 3 * time.Second

// outOfTime reports whether the time for checks has run out. The first time, it adds a caution at the path p.
func (f *Findings) outOfTime(p model.Path) bool {
	if !f.cut && time.Now().After(f.deadline) {
		f.cut = true
		f.Cautions = append(f.Cautions, model.Problem{
			Path:    string(p),
			Message: fmt.Sprintf("checking the job takes longer than %s: from here on, config blocks and templates are checked only by the nodes", maxTime),
		})
	}
	return f.cut
}

// Drivers checks the tasks of a canonicalized job. offered reports whether some node has a driver that is not built in. It is
// nil if there is no cluster to ask.
func Drivers(j *model.Job, offered func(driver string) bool) Findings {
	f := Findings{deadline: time.Now().Add(maxTime)}
	for _, g := range j.TaskGroups {
		for _, t := range g.Tasks {
			p := model.JobPath.Label("group", g.Name).Label("task", t.Name)
			if f.outOfTime(p) {
				return f
			}
			f.templates(p, t)
			if d := decoders()[t.Driver]; d != nil {
				f.config(p.Attr("config"), d, t, variablesOf(j, g, t))
			} else if t.Driver != "" && (offered == nil || !offered(t.Driver)) {
				f.driver(p.Attr("driver"), t.Driver)
			}
		}
	}
	return f
}

// driver reports a driver name that is a misspelling of a built-in one. Any other unknown name may be that of a
// plugin.
func (f *Findings) driver(p model.Path, name string) {
	problem := model.Problem{Path: string(p), Message: fmt.Sprintf("unknown driver %q", name)}
	switch meant := misspelt(name); {
	case meant != "":
		problem.Hint = fmt.Sprintf("did you mean %q?", meant)
	case strings.Contains(name, "${"):
		problem.Hint = "write the name in quotes: nodes do not fill it in"
	default:
		problem.Message += ": it is not built in (docker, exec and raw_exec are), so the task needs a node with that plugin, and its config is not checked"
		f.Cautions = append(f.Cautions, problem)
		return
	}
	f.Problems = append(f.Problems, problem)
}

// misspelt returns the built-in driver whose name is one typo away from name. An added suffix is not a typo,
// because plugins have such names (exec2, containerd).
func misspelt(name string) string {
	name = strings.ToLower(strings.Trim(name, "${} "))
	return typo.Closest(name, slices.DeleteFunc(seq.SortedKeys(decoders()), func(known string) bool {
		added, ok := strings.CutPrefix(name, known)
		return ok && !strings.HasSuffix(known, added)
	}), 1)
}

func (f *Findings) config(p model.Path, d *host.Decoder, t *model.Task, known func(string) bool) {
	doubts, err := d.Check(t.Config, known)
	var faults []host.Problem
	if refused := (*host.ConfigError)(nil); errors.As(err, &refused) {
		faults = refused.Problems
	} else if err != nil {
		faults = []host.Problem{{Message: err.Error()}}
	} else {
		faults, doubts = badValues(d, t), append(doubts, tinySizes(t.Config)...)
	}
	if t.Driver == replaceable {
		faults, doubts = nil, append(faults, doubts...)
	}
	f.Problems = append(f.Problems, placed(p, t.Driver, faults)...)
	f.Cautions = append(f.Cautions, placed(p, t.Driver, doubts)...)
}

// badValues runs the driver's own validation on the settings that are not interpolated. If that fails, it
// validates them one at a time, to attribute each error to its setting.
func badValues(d *host.Decoder, t *model.Task) (out []host.Problem) {
	check, required := valueCheck(t.Driver)
	if check == nil {
		return nil
	}
	ask := func(config map[string]any) error {
		encoded, err := d.Decode(config, nil)
		if err != nil {
			return err
		}
		return check(encoded)
	}
	fixed := map[string]any{required: "any"}
	for name, value := range t.Config {
		if !strings.Contains(fmt.Sprint(value), "${") {
			fixed[name] = value
		}
	}
	if ask(fixed) == nil {
		return nil
	}
	for name, value := range fixed {
		one := map[string]any{required: "any"}
		one[name] = value
		if err := ask(one); err != nil {
			out = append(out, host.Problem{Path: name, Message: strings.ReplaceAll(err.Error(), "\n", "; ")})
		}
	}
	return out
}

// leastBytes is the size below which a bare number was most likely meant as MB.
const leastBytes = 16 << 10

// tinySizes warns about container sizes that have no unit and are suspiciously small. They count bytes, whereas
// the rest of a job counts MB.
func tinySizes(config map[string]any) (out []host.Problem) {
	check := func(path string, size any) {
		if n, err := strconv.Atoi(fmt.Sprint(size)); err == nil && n > 0 && n <= leastBytes {
			out = append(out, host.Problem{Path: path, Message: fmt.Sprintf(`%d has no unit and means bytes: write "%[1]dm" for MB`, n)})
		}
	}
	check("shm_size", config["shm_size"])
	for _, name := range []string{"mount", "mounts"} {
		for i, mount := range blocks(config[name]) {
			for _, options := range blocks(mount["tmpfs_options"]) {
				check(fmt.Sprintf("%s[%d].tmpfs_options.size", name, i), options["size"])
			}
		}
	}
	return out
}

// blocks reads a map, or a list of maps.
func blocks(v any) (out []map[string]any) {
	switch v := v.(type) {
	case map[string]any:
		out = append(out, v)
	case []any:
		for _, e := range v {
			out = append(out, blocks(e)...)
		}
	}
	return out
}

// placed turns the decoder's paths, such as mount[1].type, into paths of the job.
func placed(config model.Path, driver string, problems []host.Problem) (out []model.Problem) {
	for _, problem := range problems {
		p := config
		what := "config"
		for step := range strings.FieldsFuncSeq(problem.Path, func(r rune) bool { return r == '.' || r == '[' }) {
			if i, err := strconv.Atoi(strings.TrimSuffix(step, "]")); err == nil {
				p = p.Occurrence(i + 1)
			} else {
				p = p.Key(step)
			}
			what = problem.Path
		}
		text := fmt.Sprintf("%s of driver %s: %s", what, driver, problem.Message)
		if strings.HasPrefix(problem.Message, what) {
			text = fmt.Sprintf("driver %s: %s", driver, problem.Message)
		}
		out = append(out, model.Problem{Path: string(p), Message: text})
	}
	slices.SortFunc(out, func(a, b model.Problem) int { return strings.Compare(a.Message, b.Message) })
	return slices.Compact(out)
}
