package declare

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
)

// change is the rehearsal of one request.
type change struct {
	*stage
	request *msg.DeclareRequest
	kinds.Options
	// declared has all objects and jobs of the files.
	declared map[kinds.Key]*declaration
	apps     map[kinds.Key]*appFiles
	sources  map[kinds.Key]*kinds.Source
	// released are the apps and databases whose releases the author awaits.
	released []kinds.Key
	put      []kinds.Record
	forget   []kinds.Key
	encoded  []fsm.Step
	result   kinds.Result
	// adopted is for unlistAdopted.
	adopted []string
}

// declaration is one block.
type declaration struct {
	kinds.Key
	from string
	// spec is of the kind's type, or a job. sent is the same as the request has it, which nothing changes.
	spec, sent any
	// secrets has the text of each secret in the file, by its value. It is nil until they are opened.
	secrets  map[string]string
	inClear  []string
	unopened error
	// record is what the cluster is to remember of it, or nil if that stays. changes is set if its object does.
	record  *kinds.Record
	changes bool
}

// task is a part of a change. One that fails is tried again after the others, which may be what it needs.
type task struct {
	about *declaration
	run   func(context.Context) error
	err   error
}

// final is the error of a task that must not be tried again, because it has been written and would then look unchanged.
type final struct{ error }

// Unwrap returns the cause.
func (f final) Unwrap() error { return f.error }

// read checks the form of a request, and decodes it.
func (h *Handlers) read(ctx context.Context, r *msg.DeclareRequest, planning bool) (*change, error) {
	if count := len(r.Objects) + len(r.Jobs) + len(r.Options.Converted); max(count, len(r.Sources)) > kinds.MaxObjects {
		return nil, invalid("the files have %d objects, and the limit is %d: apply each team's directory as a set of its own", count, kinds.MaxObjects)
	}
	if slices.ContainsFunc(r.Files, func(f kinds.File) bool { return len(f.Name) > kinds.MaxFileName }) {
		return nil, invalid("the path of a file has at most %d bytes", kinds.MaxFileName)
	}
	s, err := h.newStage(ctx, planning)
	if err != nil {
		return nil, err
	}
	c := &change{stage: s, request: r, Options: r.Options}
	c.declared, c.apps, c.sources = map[kinds.Key]*declaration{}, map[kinds.Key]*appFiles{}, map[kinds.Key]*kinds.Source{}
	if err := c.checkAuthor(); err != nil {
		return nil, err
	}
	if err := c.readSources(); err != nil {
		return nil, err
	}
	for _, key := range c.Converted {
		c.declared[key] = &declaration{Key: key, from: "a Compose, Kubernetes or variable file"}
	}
	for _, o := range r.Objects {
		d := &declaration{Key: o.Key, from: o.From, sent: o.Spec}
		if d.spec, err = decode(o); err != nil {
			return nil, d.explain(err)
		}
		if err := c.add(d); err != nil {
			return nil, err
		}
	}
	if err := c.readJobs(); err != nil {
		return nil, err
	}
	for key := range c.declared {
		if key.Kind == kinds.KindDatabase {
			c.released = append(c.released, key)
		}
	}
	c.released = append(c.released, seq.SortedKeysFunc(c.apps, kinds.Compare)...)
	slices.SortFunc(c.released, kinds.Compare)
	return c, nil
}

func (c *change) checkAuthor() error {
	if c.who.App != "" {
		return rpc.Denied(c.who, "a token that is not a repository's")
	}
	if c.Set == (kinds.Key{}) {
		return nil
	}
	if c.Set.Kind != kinds.KindSet {
		return invalid("the kind of a set is %q", kinds.KindSet)
	}
	return cmp.Or(kinds.Named(kinds.KindSet).Check(c.Set), msg.JobGet.Needs.Check(c.who, c.Set.Namespace))
}

func decode(o kinds.Object) (any, error) {
	kind := kinds.Named(o.Kind)
	if kind == nil || kind.Name == kinds.KindSet {
		return nil, invalid("there is no such kind of object")
	}
	if err := kind.Check(o.Key); err != nil {
		return nil, err
	}
	if name := rows[o.Kind].name; name != nil && name(o.Name) != o.Name { // or a set would take two spellings for two objects
		return nil, invalid("write its name as %q", name(o.Name))
	}
	return kind.Decode(o.Spec)
}

func (c *change) add(d *declaration) error {
	if other := c.declared[d.Key]; other != nil {
		return d.explain(invalid("it is in %s already: remove one", cmp.Or(other.from, "the request")))
	}
	c.declared[d.Key] = d
	return nil
}

// explain begins an error with the place of a block, and takes its secrets out.
func (d *declaration) explain(err error) error {
	return model.Errorf(model.CodeOf(err), "%s", d.say(err.Error()))
}

func (d *declaration) say(text string) string {
	text = kinds.Without(text, seq.SortedKeys(d.secrets))
	for _, prefix := range []string{d.Key.String(), d.from} {
		if prefix != "" {
			text = fmt.Sprintf("%.600s: %s", prefix, text)
		}
	}
	return text
}

// rehearse makes a change on a fork.
func (h *Handlers) rehearse(ctx context.Context, r *msg.DeclareRequest, planning bool) (*change, error) {
	c, err := h.read(ctx, r, planning)
	if err != nil {
		return nil, err
	}
	if c.Edit != nil {
		if err := c.checkEdit(ctx); err != nil {
			return nil, err
		}
	}
	if err := c.openAll(); err != nil {
		return nil, err
	}
	early, late := c.removals()
	writes := seq.Map(seq.Select(c.blocks(), func(d *declaration) bool { return rows[d.Kind].write != nil }), c.objectTask)
	if err := c.runAll(ctx, slices.Concat(early, writes, c.appTasks(), late)); err != nil {
		return nil, err
	}
	if err := c.addRecords(); err != nil {
		return nil, err
	}
	if err := c.recordProjects(); err != nil {
		return nil, err
	}
	if err := c.recordManifests(ctx); err != nil {
		return nil, err
	}
	if c.encoded, err = fsm.Steps(c.steps); err != nil {
		return nil, err
	}
	c.listStarted()
	if err := c.checkWhole(); err != nil {
		return nil, err
	}
	slices.SortStableFunc(c.result.Steps, func(a, b kinds.Step) int { return kinds.Compare(a.Key, b.Key) })
	c.result.Writes = len(c.steps)+len(c.put)+len(c.forget) > 0
	c.result.Digest, err = c.digest()
	return c, err
}

const (
	// maxPasses bounds the work for tasks that wait for each other.
	maxPasses = 5
	// maxErrors is how many errors an answer has. The later ones often follow from the first.
	maxErrors = 10
)

func (c *change) runAll(ctx context.Context, tasks []*task) error {
	for range maxPasses {
		before := len(c.steps)
		for _, t := range tasks {
			if _, isFinal := t.err.(final); isFinal || model.CodeOf(t.err) == model.CodeDenied {
				continue
			}
			c.warnings, c.notes = nil, nil
			if t.err = t.run(ctx); t.err == nil {
				c.result.Warnings = append(c.result.Warnings, seq.Map(c.warnings, t.about.say)...)
				c.result.Notes = append(c.result.Notes, seq.Map(c.notes, t.about.say)...)
			}
		}
		tasks = seq.Select(tasks, func(t *task) bool { return t.err != nil })
		if len(tasks) == 0 || ctx.Err() != nil {
			return ctx.Err()
		}
		if len(c.steps) == before {
			break
		}
	}
	return refusal(tasks)
}

// refusal lists the errors of tasks, but for those that only follow from another.
func refusal(tasks []*task) error {
	refused := map[kinds.Key]bool{}
	for _, t := range tasks {
		refused[t.about.Key] = true
	}
	tasks = seq.Select(tasks, func(t *task) bool {
		return !slices.ContainsFunc(t.about.needs(), func(key kinds.Key) bool { return refused[key] })
	})
	lines := seq.Map(tasks[:min(len(tasks), maxErrors)], func(t *task) string { return t.about.say(t.err.Error()) })
	if more := len(tasks) - len(lines); more > 0 {
		lines = append(lines, fmt.Sprintf("%d more objects are refused.", more))
	}
	return model.Errorf(model.CodeOf(tasks[0].err), "%s", strings.Join(lines, "\n"))
}

// needs returns the namespace and the databases without which a block is refused.
func (d *declaration) needs() []kinds.Key {
	keys := []kinds.Key{{Kind: kinds.KindNamespace, Name: d.Namespace}}
	if app, isApp := d.spec.(*kinds.App); isApp {
		uses := slices.Clone(app.Uses)
		for _, service := range app.Services {
			uses = append(uses, service.Uses...)
		}
		for _, use := range uses {
			keys = append(keys, kinds.Key{Kind: kinds.KindDatabase, Namespace: d.Namespace, Name: use.Name})
		}
	}
	return keys
}

func (c *change) command() *fsm.Declare {
	return &fsm.Declare{Steps: c.encoded, Put: c.put, Forget: c.forget}
}

// objectTask compares an object with its block, and writes it if they differ. What it then reads back is what the plan shows, so
// that a value which the servers merely spell differently is no difference.
func (c *change) objectTask(d *declaration) *task {
	kind, row := kinds.Named(d.Kind), rows[d.Kind]
	var have any
	var isRead bool
	run := func(ctx context.Context) (err error) {
		unreadable := row.reads(c.who, d.Key)
		if unreadable != nil && row.writes(c.who, d.Key) != nil {
			return unreadable
		}
		if err := c.open(d); err != nil {
			return err
		}
		if unreadable == nil && !isRead { // a later pass would read what an earlier one has written in part
			if have, err = row.read(ctx, c.stage, d.Key); err != nil {
				return err
			}
			isRead = true
		}
		step := kinds.Step{Key: d.Key, Verb: kinds.Unchanged}
		if have != nil {
			row.complete(d.spec, have)
		}
		if have == nil || len(kind.Diff(have, d.spec)) > 0 {
			if step, err = c.write(ctx, d, have, unreadable == nil); err != nil {
				return err
			}
		}
		return c.conclude(d, step)
	}
	return &task{about: d, run: run}
}

func (c *change) write(ctx context.Context, d *declaration, have any, mayRead bool) (kinds.Step, error) {
	row, mark := rows[d.Kind], len(c.steps)
	step := kinds.Step{Key: d.Key, Verb: kinds.Update}
	if err := row.writes(c.who, d.Key); err != nil {
		return step, err
	}
	err := row.write(ctx, c.stage, d.Key, d.spec, have)
	if manual, is := err.(byCommand); is {
		c.result.Unmet = append(c.result.Unmet, d.say(string(manual)))
		return kinds.Step{Key: d.Key, Verb: kinds.Differs, Note: string(manual)}, nil
	}
	if err != nil || !mayRead {
		step.Note = "this token may not read it, so it is written in any case"
		return step, err
	}
	now, err := row.read(ctx, c.stage, d.Key)
	switch step.Fields = c.hideValues(d, kinds.Named(d.Kind).Diff(have, now), apps.LooksSecret); {
	case have == nil:
		step.Verb = kinds.Create
	case len(step.Fields) == 0 && row.isAlone:
		step.Verb, c.steps = kinds.Unchanged, c.steps[:mark]
	case len(c.steps) == mark:
		step.Verb = kinds.Unchanged
	}
	return step, err
}

// byCommand is the answer of a row that only a command can bring in line with its block. The rest of the change goes on.
type byCommand string

// Error implements error.
func (b byCommand) Error() string { return string(b) }

// digest identifies the plan, with the values of its secrets.
func (c *change) digest() (string, error) {
	var parts []any
	hasSecrets := false
	for _, step := range seq.Select(c.result.Steps, func(s kinds.Step) bool { return s.Verb.Changes() }) {
		d := cmp.Or(c.declared[step.Key], &declaration{})
		parts, hasSecrets = append(parts, step, d.sent), hasSecrets || len(d.secrets) > 0 || step.Kind == kinds.KindJob
	}
	for _, w := range c.request.Converted {
		for _, v := range w.Variables {
			parts, hasSecrets = append(parts, v.Items), true
		}
	}
	text, _ := json.Marshal(parts) // all of it has come as JSON
	return c.sum(text, hasSecrets)
}

// sum identifies a text. Nobody can check a guess of its secrets with that.
func (s *stage) sum(text []byte, hasSecrets bool) (string, error) {
	if !hasSecrets {
		return fmt.Sprintf("%.8x", sha256.Sum256(text)), nil
	}
	keys, err := s.keys()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%.8x", keys[0].Sum(text)), nil
}
