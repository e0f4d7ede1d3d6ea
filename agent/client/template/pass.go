package template

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/render"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// maxQueries bounds the variables and services that one task watches.
const maxQueries = 2000

// maxOutputBytes limits the total size of the sources and outputs of one task's templates.
const maxOutputBytes = 32 << 20

var (
	errTooLarge = fmt.Errorf("the task's templates have more than %d MiB together: download large files with an artifact block", maxOutputBytes>>20)
	errPending  = errors.New("no server has answered yet")
	errTooMany  = fmt.Errorf("a task watches at most %d variables and services, and its templates ask for more: keep several items in one variable", maxQueries)
)

// renderings limits how many templates are rendered concurrently, by namespace, because each may use its full budget of time and memory.
var renderings = keylock.NewPool(6)

// query is a watched value.
type query struct {
	Handle
	value *msg.WatchValue // the value as of the current rendering
	used  bool
	kept  map[string]*kept // instances of the group's own services
}

// pass is one rendering of all templates. It implements render.Source.
type pass struct {
	*Set
	b          *hook.Build
	outputs    []output // the outputs to write
	size       int      // total bytes of sources and outputs so far
	missing    []string
	err        error
	pending    bool // a query has no answer yet
	overflows  bool // the templates ask for more than maxQueries values
	unanswered bool // a query of the current template has no answer yet
	restarts   bool // the current template restarts the task

	pinned variables               // answers to use instead of the current ones
	read   variables               // the answers that were used
	held   []model.ChangedVariable // changes that wait for the leader's permission
	newest []output                // the outputs as they would be with the held changes
}

type output struct {
	index      int
	path, text string
	now        time.Time
	env        map[string]string
	empty      []string
}

// readValues takes a snapshot of the watched values for the next renderings.
func (s *Set) readValues() {
	select {
	case <-s.wake:
	default:
	}
	for stable := false; !stable; { // repeat until stable, because one change may update several queries
		stable = true
		for _, q := range s.handles {
			value := q.Value()
			stable = stable && value == q.value
			q.value = value
			q.used = false
		}
	}
	s.polls, s.used = false, 0
}

// render renders all templates. If force is true, unchanged files are marked for writing too.
func (s *Set) render(ctx context.Context, b *hook.Build, force bool, pinned variables) *pass {
	p := &pass{Set: s, b: b, pinned: pinned, read: variables{}}
	for i, t := range s.Task.Templates {
		if t.Once && s.state.Files[i].Sum != "" && !force {
			continue
		}
		if err := p.one(ctx, i, t, force); err != nil && p.err == nil {
			p.err = fmt.Errorf("template %s: %w", t.DestPath, err)
		}
	}
	if p.overflows { // there are too many queries, so do not wait for the pending answers
		p.pending = false
	}
	return p
}

// closeUnused ends the queries that no template has asked since readValues.
func (s *Set) closeUnused() {
	var values []string
	for _, list := range s.state.Accepted { // keep masking the old values, since the task may still print them
		for _, v := range list {
			values = slices.AppendSeq(values, maps.Values(v.Items))
		}
	}
	for key, q := range s.handles {
		if !q.used {
			q.Close()
			delete(s.handles, key)
		} else if q.value != nil {
			for _, v := range q.value.Variables {
				values = slices.AppendSeq(values, maps.Values(v.Items))
			}
		}
	}
	s.state.Values = remember(s.state.Values, values)
}

func (p *pass) one(ctx context.Context, index int, t *model.Template, force bool) error {
	if p.size > maxOutputBytes {
		return errTooLarge
	}
	f := &p.state.Files[index]
	name, err := p.b.Path(t.DestPath)
	if err == nil {
		err = p.parse(t, f)
	}
	if errors.Is(err, fs.ErrNotExist) {
		p.missing = append(p.missing, "source "+t.SourcePath+" (an artifact or a prestart task can provide it)")
		return nil
	} else if err != nil {
		return err
	}
	release, err := renderings.Acquire(ctx, p.b.Alloc.Namespace)
	if err != nil {
		return err
	}
	defer release()
	p.size += len(f.Source)
	p.restarts = t.ChangeMode == "restart"
	in := render.Input{Source: p, Instance: p, Now: f.Now, ErrMissingKey: t.ErrMissingKey}
	p.unanswered = false
	if f.Sum != "" && !force {
		if r, err := f.parsed.Render(in); err == nil && len(r.Missing) == 0 && sum(r.Text) == f.Sum {
			return nil
		}
	}
	in.Now = time.Now()
	r, err := f.parsed.Render(in)
	p.size += len(r.Text)
	if p.overflows {
		return errTooMany
	}
	p.missing = append(p.missing, r.Missing...)
	if p.unanswered || len(r.Missing) > 0 {
		return nil
	} else if err != nil {
		return err
	}
	env, err := render.EnvOf(t, r.Text)
	if t.Directory {
		_, err = render.Files(r.Text, 0)
	}
	if err == nil {
		p.outputs = append(p.outputs, output{index, name, r.Text, in.Now, env, r.Empty})
	}
	return err
}

// parse parses a template. It reads the source file only once, because the rendered output may overwrite it.
func (p *pass) parse(t *model.Template, f *file) (err error) {
	if t.SourcePath != "" && f.Source == nil {
		text, err := p.File(t.SourcePath)
		if err != nil {
			return err
		}
		f.Source = []byte(text)
	}
	if f.parsed == nil {
		f.parsed, err = render.Parse(t.EmbeddedTmpl+string(f.Source), t.LeftDelim, t.RightDelim)
	}
	return err
}

// trouble describes why a template could not be rendered, or returns "" if all were.
func (p *pass) trouble(consequence string) string {
	switch {
	case p.err != nil:
		return fmt.Sprintf("%v; %s", p.err, consequence)
	case len(p.missing) > 0:
		slices.Sort(p.missing)
		return fmt.Sprintf("Missing: %s; %s", strings.Join(slices.Compact(p.missing), ", "), consequence)
	}
	return ""
}

func (p *pass) ask(key msg.WatchQuery) (*query, error) {
	key.AllocID = p.b.Alloc.ID
	key.Task = p.Task.Name
	key.Namespace = cmp.Or(key.Namespace, p.b.Alloc.Namespace)
	if list, ok := p.pinned[nameOf(key)]; ok {
		value := &msg.WatchValue{Variables: list}
		if q := p.handles[key]; q != nil && q.value != nil {
			value.Object, value.Binary = q.value.Object, q.value.Binary
		}
		return &query{value: value}, nil
	}
	q, changed := p.handles[key], p.wake
	switch {
	case q != nil && q.used:
	case p.used >= maxQueries:
		p.overflows = true
		return nil, errTooMany
	case q != nil:
	case len(key.Name)+len(key.Namespace) > 512:
		return nil, errors.New("the name is too long")
	default:
		q = &query{kept: map[string]*kept{}, Handle: p.Watch(key, func() { wake.Signal(changed) })}
		p.handles[key] = q
	}
	if !q.used {
		q.used = true
		p.used++
	}
	if q.value == nil {
		p.pending, p.unanswered = true, true
		return nil, errPending
	}
	if q.value.Denied != "" {
		return nil, errors.New(q.value.Denied)
	}
	if readsVariables(key) {
		p.read[nameOf(key)] = q.value.Variables
	}
	return q, nil
}

func (p *pass) Variable(namespace, path string) (*model.Variable, error) {
	if model.ValidateVariablePath(path) != nil {
		return nil, nil
	}
	q, err := p.ask(msg.WatchQuery{Kind: msg.WatchVariable, Namespace: namespace, Name: path})
	if err != nil || len(q.value.Variables) == 0 {
		return nil, err
	}
	return q.value.Variables[0], nil
}

func (p *pass) Variables(namespace, prefix string) ([]*model.Variable, error) {
	q, err := p.ask(msg.WatchQuery{Kind: msg.WatchVariables, Namespace: namespace, Name: prefix})
	if err != nil {
		return nil, err
	}
	return q.value.Variables, nil
}

func (p *pass) Instances(service string) (out []*model.ServiceRegistration, err error) {
	key := msg.WatchQuery{Kind: msg.WatchService, Name: service}
	if service == "" {
		key.Kind = msg.WatchServices
	}
	q, err := p.ask(key)
	if err != nil {
		return nil, err
	}
	for _, shared := range q.value.Instances {
		r := *shared
		if addr, err := netip.ParseAddr(r.Address); err == nil && addr.IsLoopback() && p.b.Attached != nil {
			r.Address = cmp.Or(p.b.Attached.Host, r.Address) // the task cannot reach the host's loopback from its own network
		}
		if service == "" {
			r.ID = r.ServiceName
			r.AllocID = ""
			r.Status = model.CheckPassing
		}
		out = append(out, &r)
	}
	if p.restarts {
		out = p.steady(q, out)
	}
	return out, nil
}

// linger is how long a vanished instance of the task's own group stays listed in its templates.
const linger = 30 * time.Second

type kept struct {
	*model.ServiceRegistration
	until time.Time // zero while the instance is registered
}

// steady keeps instances of the task's own group in a service list while they restart. Otherwise tasks whose
// templates list each other would restart each other forever.
func (p *pass) steady(q *query, all []*model.ServiceRegistration) (out []*model.ServiceRegistration) {
	there := map[string]bool{}
	for _, r := range all {
		k := q.kept[r.ID]
		if r.AllocID != p.b.Alloc.ID && !p.offers(r.ServiceName) {
			out = append(out, r)
		} else if k == nil || r.Ready() || !k.Ready() || k.over() {
			q.kept[r.ID] = &kept{ServiceRegistration: r}
			there[r.ID] = true
		}
	}
	for id, k := range q.kept {
		if k.over() {
			delete(q.kept, id)
			continue
		}
		if !there[id] && k.AllocID != p.b.Alloc.ID {
			k.until = cmp.Or(k.until, time.Now().Add(linger))
			p.polls = true
		}
		out = append(out, k.ServiceRegistration)
		p.peers = true
	}
	return out
}

func (k *kept) over() bool { return !k.until.IsZero() && time.Now().After(k.until) }

// offers reports whether the task's group has a service of this name.
func (p *pass) offers(name string) bool {
	return p.b.Group.AnyService(func(s *model.Service) bool {
		return s.Name == name || strings.Contains(s.Name, "${") && hook.NewServiceEnv(p.b).Replace(s.Name) == name
	})
}

func (p *pass) Env(name string) (string, bool) {
	value, read := p.state.Env[name]
	if !read {
		if v, ok := p.b.Env.Lookup(name); ok {
			value = &v
		}
		if len(name) < 256 && len(p.state.Env) < maxQueries {
			p.state.Env[name] = value
		}
	}
	return *cmp.Or(value, new(string)), value != nil
}

func (p *pass) File(name string) (string, error) {
	if len(name) > 1024 {
		return "", errors.New("the file's name is too long")
	}
	at, err := p.b.Path(name)
	if err != nil {
		return "", err
	}
	p.polls = true
	data, err := p.Dir.Read(at, render.MaxBytes)
	inside := slices.ContainsFunc([]string{"/local/", "/secrets/", "/alloc/", p.Dir.Path() + "/"},
		func(dir string) bool { return strings.HasPrefix(name, dir) })
	if err != nil && path.IsAbs(name) && !inside {
		return "", fmt.Errorf("%s is not in the task's directories, and a template cannot read the node's files", name)
	}
	return string(data), err
}
