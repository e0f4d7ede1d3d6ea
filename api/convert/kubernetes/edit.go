package kubernetes

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// Edit is a change to one object of a namespace, made through the Kubernetes API. Objects may be created in any order: an
// object that refers to a missing one waits for it.
type Edit struct {
	// Records holds the records of the namespace's objects, oldest first. Those that Scope chooses are enough.
	Records    []*model.Variable
	Kind, Name string
	// Manifest is the object's new JSON, with the values of a ConfigMap or Secret. nil deletes the object.
	Manifest []byte
	// SamePods says that a workload's pod template is unchanged. The job then keeps the old labels in its meta, because
	// changing the meta would replace its instances.
	SamePods bool
	// Items returns the items of a variable of the namespace, or nil.
	Items func(path string) map[string]string
}

// Edited is the result of converting an Edit.
type Edited struct {
	// Refusals are the reasons to reject the change. For a malformed object there is exactly one, and the other fields are empty.
	Refusals []FieldNote
	// Malformed is set if Kubernetes would refuse the object too. Otherwise the refusals are about what Steppe lacks.
	Malformed bool
	Warnings  []FieldNote
	// Job and Memo are the values to store in the object's row.
	Job  string
	Memo map[string]string
	// Workloads lists all workloads among the records after the edit.
	Workloads []Workload
	// Policies lists the network policies that are new or changed.
	Policies []*convert.Policy
}

// FieldNote is a note on an edit. Field is a path in the edited object. It is empty if the note is about the whole object or
// about a different object.
type FieldNote struct{ Field, Text string }

// Workload is a workload's job before and after an edit.
type Workload struct {
	Kind, Name string
	// Before is nil for a new workload, and if the earlier objects cannot be converted.
	Before, After *convert.Job
	// Waiting describes the missing object that the workload waits for, or is empty.
	Waiting string
	// Unclaimed names the claims that the workload mounts, and that do not exist.
	Unclaimed []string
}

// ClaimHold returns the constraint that keeps a job from being placed after its claim's data has gone to the trash.
func ClaimHold() *model.Constraint {
	return &model.Constraint{LTarget: "${node.unique.id}", Operand: "=", RTarget: "none, until its deleted claim is back"}
}

// AwaitClaims makes the workload wait for a claim that does not exist, unless its job, which may be nil, has that volume anyway.
// Such a job is from steppe apply or from an earlier release. It reports whether it has begun a wait.
func (w *Workload) AwaitClaims(job *model.Job) bool {
	held := job == nil || slices.ContainsFunc(job.Constraints, func(c *model.Constraint) bool { return *c == *ClaimHold() })
	for _, name := range w.Unclaimed {
		has := func(v *model.VolumeRequest) bool { return v.Source == name }
		if w.Waiting == "" && (held || !slices.ContainsFunc(job.Group(job.ID).VolumeRequests(), has)) {
			w.Waiting = fmt.Sprintf("it waits for the claim %q", name)
			return true
		}
	}
	return false
}

// Changed reports whether the edit changes the workload's job file.
func (w *Workload) Changed() bool { return w.Before != nil && !bytes.Equal(w.Before.HCL, w.After.HCL) }

// incidentalLines are the lines to ignore when comparing two files of one job. They can be out of date, because the stored file
// is not updated when the job is scaled, or when a new file leaves the job unchanged.
var incidentalLines = lazy.Regexp(`(?m)^(    count|  namespace) += .*\n|^\n`)

// attributePadding aligns the equals signs of neighbouring attributes.
var attributePadding = lazy.Regexp(`(?m)^( +\w+) += `)

// SameJobFile reports whether two converted job files stand for the same job, apart from its count.
func SameJobFile(a, b []byte) bool {
	essence := func(file []byte) []byte {
		return attributePadding().ReplaceAll(incidentalLines().ReplaceAll(file, nil), []byte("$1="))
	}
	return bytes.Equal(a, b) || bytes.Equal(essence(a), essence(b))
}

// laterSettings are those that the stored job files of older releases may lack.
var laterSettings = lazy.Regexp(`(?m)^ +(run_as_non_root|cpu_limit|force_pull|tty|ipc_mode|termination_log) += .*\n|` +
	`^ +identity \{\n +kubernetes = true\n +\}\n`)

// Recognize reports whether a stored job file was converted from the workload, by any release. If so, it also returns the new
// job file without the settings that the stored one has never got.
func (w *Workload) Recognize(stored []byte) (alike []byte, ok bool) {
	if w.Before == nil {
		return nil, false
	}
	if SameJobFile(stored, w.Before.HCL) || SameJobFile(stored, w.After.HCL) {
		return w.After.HCL, true
	}
	ifStored := func(setting []byte) []byte {
		name := fmt.Appendf(nil, " %s ", bytes.Fields(setting)[0])
		if bytes.Contains(w.Before.HCL, name) && !bytes.Contains(stored, name) {
			return nil
		}
		return setting
	}
	if !SameJobFile(stored, laterSettings().ReplaceAllFunc(w.Before.HCL, ifStored)) {
		return nil, false
	}
	return laterSettings().ReplaceAllFunc(w.After.HCL, ifStored), true
}

// editedCluster gives a conversion the variables of an Edit.
type editedCluster struct{ edit *Edit }

func (c editedCluster) Records(string) ([]*model.Variable, error) { return c.edit.Records, nil }
func (c editedCluster) Items(_, path string) map[string]string    { return c.edit.Items(path) }

func (c editedCluster) Pruned(_, path string) bool {
	e := c.edit
	return e.Manifest == nil && (path == kube.RecordPath(e.Kind, e.Name) || path == kube.Key{Kind: e.Kind, Name: e.Name}.VariablePath())
}

// Convert converts the objects of the namespace named in o twice: as they are before the edit, and after it.
func (e *Edit) Convert(o convert.Options) (*Edited, error) {
	return e.ConvertContext(context.Background(), o)
}

// ConvertContext is like Convert, but gives up with a refusal when ctx ends.
func (e *Edit) ConvertContext(ctx context.Context, o convert.Options) (*Edited, error) {
	if refusals := e.measure(); refusals != nil {
		return &Edited{Refusals: refusals}, nil
	}
	cluster := editedCluster{e}
	before, after := newConverter(o, cluster), newConverter(o, cluster)
	before.editing, after.editing, after.pruned = true, true, cluster.Pruned
	after.parsed = before.parsed
	source := &jsonDocument{}
	if e.Manifest != nil {
		var err error
		if source, err = readJSON(e.Manifest); err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%s %q: %w", e.Kind, e.Name, err)
		}
		after.collect(kube.RecordPath(e.Kind, e.Name), source.root, e.Kind)
		after.findGuards()
	}
	edited := after.named[identity{e.Kind, o.Namespace, e.Name}]
	before.recall(e.Records)
	after.recall(e.Records)
	if last := before.named[identity{e.Kind, o.Namespace, e.Name}]; last != nil && edited != nil {
		edited.inherit(last, e.SamePods)
		edited.succeed(last)
	}
	if before.runWithin(ctx) != nil { // a stored object that is no longer valid can still be changed or deleted
		before = newConverter(o, cluster)
	}
	out := &Edited{}
	if after.runWithin(ctx) != nil {
		out.Refusals = []FieldNote{e.fieldNote(source, after.failure)}
		out.Malformed = !after.beyondUs && after.failure.File == kube.RecordPath(e.Kind, e.Name)
		return out, nil
	}
	e.report(out, source, before, after)
	out.Workloads = workloadsOf(before, after)
	out.Policies = changedPolicies(before, after)
	if edited == nil {
		return out, nil
	}
	var err error
	out.Job = edited.job
	out.Memo, err = edited.memo()
	return out, err
}

// inherit carries over the decisions made when the object's previous manifest was converted.
func (d *document) inherit(last *document, samePods bool) {
	if !samePods {
		return
	}
	d.exposed = maps.Clone(last.exposed)
	if own := last.ownLabels(); !maps.Equal(own, d.Metadata.Labels) && d.Kind != "Pod" {
		d.keptLabels = merged(own)
	}
}

// report finds the conversion notes that the edit has caused, and splits them into refusals and warnings.
func (e *Edit) report(out *Edited, source *jsonDocument, before, after *converter) {
	old := map[[2]string]bool{}
	for _, n := range before.result.Notes {
		old[[2]string{n.Object, n.Text}] = true
	}
	for _, n := range after.result.Notes {
		if old[[2]string{n.Object, n.Text}] || n.Verdict == mapped {
			continue
		}
		note := e.fieldNote(source, n)
		switch {
		case restatesDefault(note.Field):
		case n.Verdict == refused:
			out.Refusals = append(out.Refusals, note)
		case IsGeneral(note.Text) && slices.ContainsFunc(out.Warnings, func(w FieldNote) bool { return w.Text == note.Text }):
		case n.Verdict == differs || strings.HasPrefix(note.Field, "spec.") && !keptByAPI(note.Field):
			out.Warnings = append(out.Warnings, note)
		}
	}
}

// restatesDefault reports whether a field has a note only when it says what Kubernetes does anyway. Objects without it get no warning either.
func restatesDefault(field string) bool {
	return strings.HasSuffix(field, ".securityContext.fsGroupChangePolicy")
}

// keptByAPI reports whether a field that is not mapped to the job still works for clients of the Kubernetes API.
func keptByAPI(field string) bool {
	name := field[strings.LastIndexByte(field, '.')+1:]
	return strings.Contains(field, ".metadata") || hasWord("revisionHistoryLimit serviceAccountName serviceAccount clusterIPs stdinOnce appProtocol", name)
}

var lineReference = lazy.Regexp(`\bline (\d+)`)

// fieldNote rewords a note for a user who has sent one object, not files.
func (e *Edit) fieldNote(source *jsonDocument, n convert.Note) FieldNote {
	text := strings.NewReplacer(
		"is not in these files", "does not exist yet", "these files have no", "there is no", " in these files", "",
		"; if it should, name the workload's file beside "+n.File, " yet", "delete the line", "delete the field",
	).Replace(n.Text)
	if n.File != kube.RecordPath(e.Kind, e.Name) {
		return FieldNote{Text: n.Object + ": " + text}
	}
	text = lineReference().ReplaceAllStringFunc(text, func(reference string) string {
		line, _ := strconv.Atoi(strings.TrimPrefix(reference, "line ")) // cannot fail: the pattern matches only digits
		return cmp.Or(source.field(line), reference)
	})
	field := source.field(n.Line)
	if name, rest, _ := strings.Cut(text, ": "); strings.HasSuffix("."+field, "."+name) {
		text = rest
	}
	return FieldNote{field, text}
}

func workloadsOf(before, after *converter) []Workload {
	former := map[identity]*convert.Job{}
	for i, w := range before.workloads {
		former[w.sibling(w.Kind, w.name)] = before.result.Jobs[i]
	}
	var out []Workload
	for i, w := range after.workloads {
		job := after.result.Jobs[i]
		out = append(out, Workload{
			Kind: w.Kind, Name: w.name, Before: former[w.sibling(w.Kind, w.name)], After: job, Waiting: strings.Join(w.awaited, "; "),
			Unclaimed: w.unclaimed,
		})
	}
	return out
}

// changedPolicies returns the policies of the objects that were given, and those of earlier ones that have changed.
func changedPolicies(before, after *converter) []*convert.Policy {
	return slices.DeleteFunc(slices.Clone(after.result.Policies), func(p *convert.Policy) bool {
		same := func(old *convert.Policy) bool { return reflect.DeepEqual(old.Policy, p.Policy) }
		return after.named[identity{policyKind, p.Namespace, p.Name}].earlier && slices.ContainsFunc(before.result.Policies, same)
	})
}

// awaits reports whether the object can wait for something that is missing, instead of being refused, and notes it if so.
func (d *document) awaits(line int, format string, args ...any) bool {
	if !d.all.editing && !d.all.options.Waits {
		return false
	}
	text := "it waits for " + fmt.Sprintf(format, args...)
	seq.AddOnce(&d.awaited, text)
	d.note(line, differs, "%s", text)
	return true
}

// ownLabels returns the labels of the workload object itself, as opposed to its pods, that go into its job's meta.
func (d *document) ownLabels() labels {
	if d.Kind == "Pod" {
		return nil
	}
	if d.keptLabels != nil {
		return d.keptLabels
	}
	return d.Metadata.Labels
}

// memo returns the data, besides the manifest, that later conversions need about the object.
func (d *document) memo() (map[string]string, error) {
	items := map[string]string{}
	if d.guard != "" {
		items[recordGuard] = d.guard
	}
	if d.foreign != "" {
		items[kube.MemoForeign] = d.foreign
	}
	if d.inPlace != "" {
		items[kube.MemoInPlace] = d.inPlace
	}
	if d.providers != "" {
		items[recordProviders] = d.providers
	}
	if len(d.secrets) > 0 {
		items[recordSecrets] = strings.Join(d.secrets, " ")
	}
	structured := map[string]any{}
	d.memoForm(items, structured)
	if len(d.backings) > 0 {
		structured[recordVolumes] = d.backings
	}
	if len(d.exposed) > 0 {
		structured[recordPorts] = d.exposed
	}
	if d.keptLabels != nil {
		structured[recordLabels] = d.keptLabels
	}
	for key, value := range structured {
		text, err := json.Marshal(value)
		if err != nil {
			return nil, err
		}
		items[key] = string(text)
	}
	return items, nil
}
