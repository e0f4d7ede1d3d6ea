// Package mask removes from an answer what its reader may not see of an object that they may read: the output of tasks, and the
// former plain values of secrets. Every answer of a server passes through it, so a new method needs no check of its own.
//
// Contract and invariants:
//
//   - An answer is never changed, because it shares rows with the state. The parts that differ are copied.
//   - A value belongs to the namespace in the nearest field called Namespace, or else to that of the request.
package mask

import (
	"maps"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/standing"
)

// Hidden stands in for a value.
const Hidden = apps.Hidden

// Answer returns a value as a principal may see it. present is the current state, also for an answer about the past.
func Answer[T any](present *state.Snapshot, who *acl.Principal, namespace string, value T) T {
	value, _ = Changed(present, who, namespace, value)
	return value
}

// Changed is like Answer, and also reports whether it has taken anything out.
func Changed[T any](present *state.Snapshot, who *acl.Principal, namespace string, value T) (T, bool) {
	if who.Management || who.Kind == acl.KindNode || who.Kind == acl.KindServer {
		return value, false
	}
	m := &masker{present: present, who: who}
	if out, changed := m.value(reflect.ValueOf(value), namespace); changed {
		return out.Interface().(T), true
	}
	return value, false
}

// For returns the Mask of an rpc.Config.
func For(store *state.Store) func(*acl.Principal, string, rpc.Message) rpc.Message {
	return func(who *acl.Principal, namespace string, answer rpc.Message) rpc.Message {
		return Answer(store.Snapshot(), who, namespace, answer)
	}
}

type masker struct {
	present *state.Snapshot
	who     *acl.Principal
	secrets map[model.NamespacedID]secrets
}

// secrets describes the secrets in the kept versions of a job.
type secrets struct {
	// until has the log index of the last version in which a name is a secret.
	until map[string]uint64
	// former has the plain values from before that, as NAME=VALUE. A rollback may bring one back.
	former map[string]bool
}

func (m *masker) value(v reflect.Value, namespace string) (out reflect.Value, changed bool) {
	switch v.Kind() {
	case reflect.String:
		if words, output := standing.CutOutput(v.String()); output != "" && !m.readsOutput(namespace) {
			return reflect.ValueOf(words).Convert(v.Type()), true
		}
	case reflect.Interface:
		return m.value(v.Elem(), namespace)
	case reflect.Pointer:
		return m.pointer(v, namespace)
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[apps.Service]() {
			return m.service(v.Interface().(apps.Service), namespace)
		}
		return m.fields(v, namespace)
	case reflect.Slice:
		return m.elements(v, namespace)
	case reflect.Map:
		return m.entries(v, namespace)
	}
	return v, false
}

func (m *masker) pointer(v reflect.Value, namespace string) (reflect.Value, bool) {
	if v.IsNil() {
		return v, false
	}
	switch row := v.Interface().(type) {
	case *model.Job:
		out := m.job(row)
		return reflect.ValueOf(out), out != row
	case *model.JobSubmission:
		return v, false
	case *model.TaskEvent:
		if row.Details[standing.DetailOutput]+row.Details[model.DetailTerminationMessage] == "" || m.readsOutput(namespace) {
			return v, false
		}
		out := *row
		out.Details = maps.Clone(row.Details)
		delete(out.Details, standing.DetailOutput)
		delete(out.Details, model.DetailTerminationMessage)
		return reflect.ValueOf(&out), true
	}
	target, changed := m.value(v.Elem(), namespace)
	if !changed {
		return v, false
	}
	out := reflect.New(v.Type().Elem())
	out.Elem().Set(target)
	return out, true
}

func (m *masker) fields(v reflect.Value, namespace string) (out reflect.Value, changed bool) {
	shape := shapeOf(v.Type())
	if shape.namespace != nil {
		if field, err := v.FieldByIndexErr(shape.namespace); err == nil && field.String() != "" {
			namespace = field.String()
		}
	}
	out = v
	for _, i := range shape.fields {
		if field, differs := m.value(v.Field(i), namespace); differs {
			if !changed {
				out, changed = reflect.New(v.Type()).Elem(), true
				out.Set(v)
			}
			out.Field(i).Set(field)
		}
	}
	return out, changed
}

func (m *masker) elements(v reflect.Value, namespace string) (out reflect.Value, changed bool) {
	out = v
	for i := 0; i < v.Len() && mayHold(v.Type().Elem()); i++ {
		if element, differs := m.value(v.Index(i), namespace); differs {
			if !changed {
				out, changed = reflect.AppendSlice(reflect.Zero(v.Type()), v), true
			}
			out.Index(i).Set(element)
		}
	}
	return out, changed
}

// entries leaves maps of strings alone, which hold what users have written: variables, labels and meta.
func (m *masker) entries(v reflect.Value, namespace string) (out reflect.Value, changed bool) {
	out = v
	if v.Type().Elem().Kind() == reflect.String {
		return v, false
	}
	for key, value := range v.Seq2() {
		if entry, differs := m.value(value, namespace); differs {
			if !changed {
				out, changed = reflect.MakeMapWithSize(v.Type(), v.Len()), true
				for key, value := range v.Seq2() {
					out.SetMapIndex(key, value)
				}
			}
			out.SetMapIndex(key, entry)
		}
	}
	return out, changed
}

func (m *masker) readsOutput(namespace string) bool {
	may := func(c acl.Capability) bool { return m.who.May(acl.Namespace, namespace, c) }
	return may(acl.ReadLogs) || may(acl.ReadCrashes)
}

// SeesFormerSecrets reports whether a caller gets the plain values that have become secrets. Whoever may submit jobs can read
// those anyway, and must get a job as it is. A coding agent is shown no secret all the same.
func SeesFormerSecrets(who *acl.Principal, namespace string) bool {
	return (who.May(acl.Namespace, namespace, acl.SubmitJob) || who.May(acl.Namespace, namespace, acl.RegisterJob)) && !who.UndoableOnly()
}

// job hides the values that are secrets in this version of a job or in a later one, and those that a rollback has brought back.
func (m *masker) job(job *model.Job) *model.Job {
	if SeesFormerSecrets(m.who, job.Namespace) {
		return job
	}
	own := m.secretsOf(job.Namespace, job.ID)
	secret := func(name string) bool {
		if own.until[name] >= max(1, job.JobModifyIndex) {
			return true
		}
		owner := m.present.Job(job.Namespace, job.Principal()) // a launch, a cron job and a release command repeat their service's variables
		return owner != nil && m.secretsOf(job.Namespace, owner.ID).until[name]+m.secretsOf(job.Namespace, owner.Principal()).until[name] > 0
	}
	reveals := func(s *model.Setting) bool {
		return s.Kind == apps.KindEnv && s.File != "" && (secret(s.Name) || own.former[s.Name+s.File])
	}
	out := job
	edit := func() {
		if out == job {
			out = job.Copy()
		}
	}
	for i, s := range job.Settings {
		if reveals(s) {
			edit()
			out.Settings[i].File = "=" + Hidden
		}
	}
	for i, g := range job.TaskGroups {
		for j, t := range g.Tasks {
			for name, value := range t.Env {
				if secret(name) || own.former[name+"="+value] {
					edit()
					apps.Unit{Task: out.TaskGroups[i].Tasks[j]}.Hide(name)
				}
			}
		}
	}
	return out
}

// service hides the values that a rollback has brought back.
func (m *masker) service(s apps.Service, namespace string) (out reflect.Value, changed bool) {
	if !SeesFormerSecrets(m.who, namespace) {
		s.Variables = slices.Clone(s.Variables)
		for i, v := range s.Variables {
			if m.secretsOf(namespace, s.Job).former[v.Name+"="+v.Value] {
				s.Variables[i] = apps.Variable{Name: v.Name, Secret: true, Source: v.Source}
				changed = true
			}
		}
	}
	return reflect.ValueOf(s), changed
}

func (m *masker) secretsOf(namespace, id string) secrets {
	key := model.NamespacedID{Namespace: namespace, ID: id}
	if known, ok := m.secrets[key]; ok {
		return known
	}
	versions := slices.Collect(m.present.JobVersions(namespace, id))
	for item := range m.present.Trash(namespace) {
		if len(item.Jobs) > 0 && item.Name == id {
			versions = append(versions, item.Jobs[0].Job)
		}
	}
	found := secrets{until: map[string]uint64{}, former: map[string]bool{}}
	for _, version := range versions {
		for _, name := range apps.SecretNames(version) {
			found.until[name] = max(found.until[name], version.JobModifyIndex)
		}
	}
	for _, version := range versions {
		for _, unit := range apps.Units(version) {
			for _, v := range unit.Variables() {
				if v.Value != "" && found.until[v.Name] > version.JobModifyIndex {
					found.former[v.Name+"="+v.Value] = true
					found.former[v.Name+"="+unit.Task.Env[v.Name]] = true // the job has it escaped
				}
			}
		}
	}
	seq.Put(&m.secrets, key, found)
	return found
}
