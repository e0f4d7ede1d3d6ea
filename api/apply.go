package api

import (
	"cmp"
	"context"
	"fmt"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/policy"
)

// Upload is the input of the apply endpoints: either Files or Image.
type Upload struct {
	// Files are read the way steppe apply reads a directory that contains only these files. A single file's format is detected
	// from its content.
	Files []UploadedFile `json:",omitempty"`
	Image *ImageRun      `json:",omitempty"`
	// Set names the set that the applied objects belong to. If it is empty, a single job file joins no set.
	Set string `json:",omitempty"`
	// Vars are the variables of job files, and the whole environment of Compose files.
	Vars map[string]string `json:",omitempty"`
	// Prune and Force are the -prune and -force options of steppe apply. Prune requires the Set field.
	Prune, Force bool
	// Digest is the digest of an earlier plan. If it is set, apply fails with a conflict when the plan has changed.
	Digest string `json:",omitempty"`
	// Deploy treats the files as steppe deploy treats a directory, with Set as -name and Vars as -e. The answer comes once the
	// images are built, and has the progress in Warnings.
	Deploy *UploadDeploy `json:",omitempty"`
}

// UploadDeploy has the options -domain and -db of steppe deploy.
type UploadDeploy struct{ Domains, Databases []string }

// UploadedFile is one file of an upload. Its content is given either as text or as raw bytes.
type UploadedFile struct {
	// Name is a relative path with slashes.
	Name       string
	Content    string `json:",omitempty"`
	Base64     []byte `json:",omitempty"`
	Executable bool   `json:",omitempty"`
}

// ImageRun has the common options of steppe run IMAGE.
type ImageRun struct {
	Image, Name                           string
	Command, Ports, Domains, Env, Volumes []string
	// Count is 1 if it is 0. CPU is in MHz.
	DomainPort, Count, CPU int
	// Memory is an amount such as 512m.
	Memory string
	Once   bool
	// Secrets are KEY=value, and are stored encrypted. Release is a command that must succeed before the new version starts.
	Secrets []string `json:",omitempty"`
	Release string   `json:",omitempty"`
}

// ApplyResult says what an upload was converted to, and what applying it does.
type ApplyResult struct {
	Set string
	// Problems keep the upload from being applied.
	Problems, Warnings []FileMessage
	Report             []ReportLine
	Jobs               []JobFile
	// Policies are the network policies that belong with the job files.
	Policies []*policy.Policy `json:",omitempty"`
	Steps    []ApplyStep
	// Digest identifies the upload together with the versions of the objects that it changes.
	Digest  string
	Applied bool
	// Release is the release that applying has begun, if any.
	Release *apps.Release `json:",omitempty"`
	// Releases are those of files with blocks, which may have many apps.
	Releases []*apps.Release `json:",omitempty"`
	// Effects are what follows from a plan.
	Effects *kinds.Effects `json:",omitempty"`
	// SetBlock is the set that the files name.
	SetBlock kinds.Key `json:",omitzero"`
	// Deploys are the apps whose repositories are fetched. Unfinished is set if some of their settings need a second apply after that.
	Deploys    []model.NamespacedID `json:",omitempty"`
	Unfinished bool                 `json:",omitempty"`
	// Held says why a watch would not apply the files without a person's approval.
	Held string `json:",omitempty"`
}

// FileMessage is a problem or a warning. Unknown parts of its location are left empty.
type FileMessage struct {
	File         string
	Line, Column int
	Message      string
}

// String returns the message after its place.
func (m FileMessage) String() string {
	switch {
	case m.File == "":
		return m.Message
	case m.Line == 0:
		return m.File + ": " + m.Message
	}
	return fmt.Sprintf("%s:%d: %s", m.File, m.Line, m.Message)
}

// ReportLine says what became of a part of a Compose or Kubernetes file.
type ReportLine struct {
	File                  string
	Line                  int
	Object, Verdict, Text string
}

// JobFile is the file of a job, as it was uploaded or written by a conversion.
type JobFile struct{ Namespace, ID, HCL string }

// ApplyStep is what happens to one object.
type ApplyStep struct {
	// Verb is create, update, start, remove, unchanged, or differs for an object that stays unlike its file.
	Verb                  string
	Kind, Namespace, Name string
	// Note is a remark on the step.
	Note string
	// Keys lists the changes to a variable, network policy or namespace, one per line, each prefixed with +, - or +/-.
	Keys string
	// Plan is the scheduler's dry run for a job that the step registers. It is set only when planning, and only if the job's namespace exists.
	Plan *JobPlan
	// Fields are the differences of a block, and Job those of a job.
	Fields []kinds.Field `json:",omitempty"`
	Job    *jobdiff.Job  `json:",omitempty"`
	Done   bool
}

// Key returns the step's object, with the kind that its block has.
func (s ApplyStep) Key() kinds.Key {
	kind := map[string]string{"variable": kinds.KindVariable, "network policy": kinds.KindNetworkPolicy}[s.Kind]
	return kinds.Key{Kind: cmp.Or(kind, s.Kind), Namespace: s.Namespace, Name: s.Name}
}

// Object names the step's object.
func (s ApplyStep) Object() string { return s.Key().String() }

// Uploads is the API that converts, plans and applies files. Mistakes in the files are reported in the result's Problems, not as Go errors.
type Uploads struct{ c *Client }

// Uploads returns the API for files.
func (c *Client) Uploads() Uploads { return Uploads{c} }

// Convert returns the converted job files and the conversion report, without planning any changes to the cluster.
func (u Uploads) Convert(ctx context.Context, in *Upload, q *Query) (*ApplyResult, error) {
	return put[ApplyResult](ctx, u.c, "/v1/apply/convert", q, in)
}

// Plan returns the steps that Apply would take. It writes nothing.
func (u Uploads) Plan(ctx context.Context, in *Upload, q *Query) (*ApplyResult, error) {
	return put[ApplyResult](ctx, u.c, "/v1/apply/plan", q, in)
}

// Apply makes the changes that the files call for, unless the files have problems. It does not wait for the jobs to run.
func (u Uploads) Apply(ctx context.Context, in *Upload, q *Query) (*ApplyResult, error) {
	return put[ApplyResult](ctx, u.c, "/v1/apply", q, in)
}
