package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/jobcheck"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/engine/apply/workload"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/rules"
)

// FileOptions say how a job file is read.
type FileOptions struct {
	Vars, VarFiles []string
	JSON           bool
	Strict         bool
}

// JobFile is a job read from a file.
type JobFile struct {
	ofImage     bool // the file was generated from the options of steppe run
	Job         *model.Job
	Parsed      *jobspec.File // nil for API JSON
	Submission  *model.JobSubmission
	warnings    []string
	Region      string // the region named in the file, or ""
	from        string // its source location within a bundle
	converted   bool   // it was converted, so its problems are in the bundle's report
	isInDefault bool   // it names the default namespace
	followsTags bool   // see convert.Job
}

// Load reads a job file. A job with no namespace, or the default one, goes into the command's namespace, as it
// would on the servers.
func (f *FileOptions) Load(o *Session, path string) (*JobFile, error) {
	name := path
	if path == "-" {
		name = "stdin"
	}
	src, err := ReadSource(o.Input, path, jobspec.MaxSourceBytes)
	if err != nil {
		return nil, err
	}
	l, err := f.decode(name, src)
	if err != nil {
		return nil, err
	}
	l.inNamespace(o)
	return l, nil
}

// inNamespace moves a job that specifies no namespace into the namespace that the command was run with.
func (l *JobFile) inNamespace(o *Session) {
	if o.Client == nil { // a file is validated without servers
		return
	}
	ns := o.Client.Config().Namespace
	if ns != "" && ns != model.AllNamespaces && (l.Job.Namespace == "" || l.Job.Namespace == model.DefaultNamespace) {
		l.Job.Namespace = ns
	}
}

// decode reads a job file of either form.
func (f *FileOptions) decode(name string, src []byte) (*JobFile, error) {
	if f.JSON || isAPIJSON(src) {
		return fromJSON(name, src)
	}
	return f.parse(name, src)
}

// parseOptions also returns the texts of the variable files.
func (f *FileOptions) parseOptions() (opts jobspec.Options, texts []string, err error) {
	opts = jobspec.Options{Vars: f.Vars, Env: confine.Environ(), AllowFS: true, Strict: f.Strict}
	for _, v := range f.VarFiles {
		data, err := ReadSource(nil, v, jobspec.MaxSourceBytes)
		if err != nil {
			return opts, nil, err
		}
		opts.VarFiles = append(opts.VarFiles, jobspec.Source{Name: v, Data: data})
		texts = append(texts, string(data))
	}
	return opts, texts, nil
}

// parse reads a text in the job language.
func (f *FileOptions) parse(name string, src []byte) (*JobFile, error) {
	opts, texts, err := f.parseOptions()
	if err != nil {
		return nil, err
	}
	parsed, err := parseWatched(jobspec.Parse, name, src, opts)
	if err != nil {
		return nil, err
	}
	flags := map[string]string{}
	for _, v := range f.Vars {
		k, val, _ := strings.Cut(v, "=")
		flags[k] = val
	}
	l := jobFileOf(parsed)
	l.Submission = &model.JobSubmission{Source: string(src), Format: "hcl2", VariableFlags: flags, Variables: strings.Join(texts, "\n")}
	return l, nil
}

func jobFileOf(parsed *jobspec.File) *JobFile {
	l := &JobFile{Job: parsed.Job, Parsed: parsed, warnings: parsed.Warnings}
	if parsed.Positions.Has(string(model.JobPath.Attr("region"))) {
		l.Region = parsed.Job.Region
	}
	workload.Canonicalize(l.Job)
	return l
}

// ReadSource reads a file, or standard input for "-", and stops at a size limit.
func ReadSource(in io.Reader, path string, limit int64) ([]byte, error) {
	name := "stdin"
	if path != "-" {
		f, err := confine.Open(filepath.Clean(path))
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%w", err)
		}
		defer f.Close()
		in, name = f, path
	}
	src, err := io.ReadAll(io.LimitReader(in, limit+1))
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "reading %s: %w", name, err)
	}
	if int64(len(src)) > limit {
		what := "a file"
		if limit == jobspec.MaxSourceBytes {
			what = "a job file"
		}
		return nil, model.Errorf(model.CodeInvalid, "%s is too large: %s has at most %s", name, what, humanize.IBytes(uint64(limit)))
	}
	if src, err = textfile.Decode(name, src); err != nil {
		return src, model.Errorf(model.CodeInvalid, "%w", err) // the text may still show the file's kind
	}
	return src, nil
}

// isAPIJSON reports whether src is a job in the API's JSON rather than in HCL-JSON, which has a top-level "job"
// key.
func isAPIJSON(src []byte) bool {
	if !textfile.IsJSON(src) {
		return false
	}
	var top map[string]json.RawMessage
	if json.Unmarshal(src, &top) != nil {
		return false
	}
	_, wrapped := top["Job"]
	_, groups := top["TaskGroups"]
	return wrapped || groups
}

func fromJSON(name string, src []byte) (*JobFile, error) {
	if bad := textfile.Explain(name, src, nil); bad != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", bad)
	}
	var wrapped struct{ Job json.RawMessage }
	body := src
	if err := json.Unmarshal(src, &wrapped); err == nil && len(wrapped.Job) > 0 {
		body = wrapped.Job
	}
	job, warnings, err := model.DecodeJob(body)
	if err != nil {
		return nil, model.Errorf(model.CodeOf(err), "%s: %w", name, err)
	}
	// "global" in API JSON is what clients fill in for a job that names no region.
	region := job.Region
	if region == model.DefaultRegion {
		region = ""
	}
	workload.Canonicalize(job)
	return &JobFile{Job: job, warnings: warnings, Region: region, Submission: &model.JobSubmission{Source: string(src), Format: "json"}}, nil
}

// Faults is the error for a job file that is not valid. Each fault begins a line.
type Faults string

// Error implements error.
func (f Faults) Error() string { return string(f) }

// Check reports the job's warnings, and returns its validation errors with their locations in the file.
func (l *JobFile) Check(o *Session) error {
	for _, w := range l.warnings {
		o.warn("%s", w)
	}
	problems, cautions := l.problems(l.offered(o))
	l.Caution(o, cautions)
	if len(problems) == 0 {
		return nil
	}
	if l.Parsed != nil {
		return Faults(l.Parsed.Positions.Annotate(problems).Error())
	}
	lines := seq.Map(problems, model.Problem.String)
	return Faults(strings.Join(lines, "\n"))
}

// Caution reports warnings with their positions in the job file.
func (l *JobFile) Caution(o *Session, cautions []model.Problem) {
	for _, c := range cautions {
		text := c.String()
		if l.Parsed != nil {
			if at, ok := l.Parsed.Positions.Find(c.Path); ok {
				text = fmt.Sprintf("%s:%d:%d: %s", at.Filename, at.Line, at.Column, c.Message)
			}
		}
		o.warn("%s", text)
	}
}

// nodesPatience is the timeout for querying which drivers the nodes have.
const nodesPatience = 5 * time.Second

// offered returns a function that reports whether any node has a driver. It queries the cluster lazily, and at
// most once.
func (l *JobFile) offered(o *Session) func(driver string) bool {
	if o.Client == nil {
		return nil
	}
	list := sync.OnceValues(func() ([]*model.NodeListStub, error) {
		ctx, cancel := context.WithTimeout(context.Background(), nodesPatience)
		defer cancel()
		client := o.Client
		if l.Region != "" {
			client = client.WithRegion(l.Region)
		}
		nodes, _, err := client.Nodes().List(ctx, nil)
		return nodes, err
	})
	return func(driver string) bool {
		nodes, err := list() // on an error, the next request reports the unreachable agent
		return err != nil || slices.ContainsFunc(nodes, func(n *model.NodeListStub) bool { return n.Drivers[driver] != nil })
	}
}

func (l *JobFile) problems(offered func(driver string) bool) (problems, cautions []model.Problem) {
	job := *kinds.WithoutSealed(l.Job)
	job.NodePool = cmp.Or(job.NodePool, model.DefaultNodePool)
	drivers := jobcheck.Drivers(&job, offered)
	problems = append(rules.Problems(&job), drivers.Problems...)
	return problems, drivers.Cautions
}
