package job

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/upload"
	"github.com/steppe-project/steppe/model"
)

// uploadHost takes the place of the machine's name in the record of a Compose project that was uploaded.
const uploadHost = "a client of the HTTP API"

// uploadDir is where uploaded files are. A Compose project without a name is called after it.
func uploadDir(set string) string { return "/upload/" + cmp.Or(projectName(set), "app") }

// uploadRun takes an upload through the stages of steppe apply, and collects what that command would print.
type uploadRun struct {
	*upload.Request
	options *apply
	o       *base.IO
	set     *set // nil if the upload is only converted
	said    transcript
	result  api.ApplyResult
}

// runUpload returns an error only if the fault is not in the upload. The files must be in the working directory.
func runUpload(client *api.Client, r *upload.Request) (*api.ApplyResult, error) {
	u := &uploadRun{Request: r, options: &apply{set: r.Upload.Set, prune: r.Upload.Prune, dryRun: r.Mode != upload.Apply}}
	u.o = &base.IO{In: strings.NewReader(""), Out: &u.said, Err: &u.said, Client: client}
	u.result = api.ApplyResult{Problems: []api.FileMessage{}, Report: []api.ReportLine{}, Jobs: []api.JobFile{}, Steps: []api.ApplyStep{}}
	ctx := context.Background() // the agent ends the process
	err := u.plan(ctx)
	if code := model.CodeOf(err); code == model.CodeUnavailable || code == model.CodeNotLeader {
		return nil, err
	}
	if err == nil && len(u.result.Problems) == 0 && r.Mode != upload.Convert {
		u.result.Digest = u.digest()
		if r.Mode == upload.Apply {
			if r.Upload.Digest != "" && r.Upload.Digest != u.result.Digest {
				return nil, model.Errorf(model.CodeConflict,
					"the files, or the jobs and variables that they change, are not as they were in the plan. Nothing was changed: plan again")
			}
			err = u.set.carryOut(ctx)
			u.result.Applied = err == nil
		}
		u.listSteps()
	}
	if err != nil {
		u.result.Problems = append(u.result.Problems, u.messages(err.Error())...)
	}
	u.result.Set = u.options.set
	u.result.Warnings = u.messages(u.said.String())
	return &u.result, nil
}

// plan reads the upload and, unless it is only converted, finds the steps. It changes nothing.
func (u *uploadRun) plan(ctx context.Context) error {
	read := u.readFiles
	if u.Upload.Image != nil {
		read = u.readImage
	}
	u.options.force = u.Upload.Force
	u.options.pull = u.Mode == upload.Apply
	b, err := read(ctx)
	if err != nil {
		return err
	}
	u.describe(b)
	if err := b.checkJobFiles(u.o); err != nil || len(u.result.Problems) > 0 || u.set == nil {
		return err
	}
	if u.options.set == "" {
		err = u.set.job(ctx, b.jobs[0])
	} else {
		err = u.set.compare(ctx, b)
	}
	if err != nil {
		return err
	}
	if err := u.set.checkData(); err != nil {
		return err
	}
	if err := u.set.checkAdmission(ctx, b); err != nil || u.Mode == upload.Apply {
		return err
	}
	u.planJobs(ctx)
	return nil
}

// readFiles reads the files. It leaves the set without a name only for a single job file.
func (u *uploadRun) readFiles(ctx context.Context) (*bundle, error) {
	a := u.options
	a.uploaded = true
	a.setGiven = a.set != ""
	a.whole = a.setGiven
	if err := checkSetName(a.set); err != nil {
		return nil, err
	}
	for _, name := range base.Keys(u.Upload.Vars) {
		a.env = append(a.env, name+"="+u.Upload.Vars[name])
	}
	if u.Mode != upload.Convert {
		u.set = a.openSet(ctx, u.o)
		a.into = u.set
	}
	b, err := a.read(ctx, u.o, fileOptions{vars: a.env}, []string{topOf(u.Upload.Files)})
	if err != nil {
		return nil, err
	}
	for _, l := range b.jobs {
		// A value that is meant for a Compose file may be a password, which must not be stored with a job file.
		maps.DeleteFunc(l.submission.VariableFlags, func(name, _ string) bool { return !strings.Contains(l.submission.Source, name) })
	}
	alone := len(b.sources) == 0 && len(b.jobs) == 1 && len(b.Variables)+len(b.Policies) == 0
	if a.set == "" && u.set != nil && !alone {
		a.set = defaultSet(b)
		u.set.readList(ctx)
	}
	return b, nil
}

// topOf returns what steppe apply would be given: the only file, or the directory that has all of them.
func topOf(files []api.UploadedFile) string {
	if len(files) == 1 {
		return files[0].Name
	}
	top, _, _ := strings.Cut(files[0].Name, "/")
	if slices.ContainsFunc(files, func(f api.UploadedFile) bool { return !strings.HasPrefix(f.Name, top+"/") }) {
		return "."
	}
	return top
}

// defaultSet names a set after the first of its jobs by name. One name for all uploads would put unrelated ones together.
func defaultSet(b *bundle) string {
	if len(b.jobs) == 0 {
		return "uploads"
	}
	first := slices.MinFunc(b.jobs, func(x, y *loaded) int { return strings.Compare(x.job.ID, y.job.ID) })
	name := notInSetName.ReplaceAllString(first.job.ID, "_")
	return name[:min(len(name), maxSetName)]
}

// readImage makes the job of steppe run IMAGE.
func (u *uploadRun) readImage(ctx context.Context) (*bundle, error) {
	in := u.Upload.Image
	r := &runAny{container: container{
		image: strings.TrimSpace(in.Image), name: in.Name, command: in.Command, ports: in.Ports, domains: in.Domains, domainPort: in.DomainPort,
		env: in.Env, volumes: in.Volumes, count: cmp.Or(in.Count, 1), cpu: in.CPU, memory: in.Memory, once: in.Once,
	}}
	if r.image == "" {
		return nil, model.Errorf(model.CodeInvalid, "name an image, such as nginx")
	}
	if i := slices.IndexFunc(in.Env, func(kv string) bool { return !strings.Contains(kv, "=") }); i >= 0 {
		return nil, model.Errorf(model.CodeInvalid, "variable %d of the environment has no value: write KEY=value", i+1)
	}
	b := &bundle{images: &imageIndex{ctx: ctx, o: u.o, pull: u.options.pull}}
	if err := r.chooseDomainPort(b.images.ports); err != nil {
		return nil, err
	}
	name := r.jobName()
	if u.Mode != upload.Convert {
		u.set = &set{options: u.options, o: u.o, images: b.images, objects: newObjectIndex(u.o)}
		var err error
		if name, err = u.nameContainer(ctx, &r.container); err != nil {
			return nil, err
		}
		if _, err := r.keepVolumes(ctx, u.o, b.images, name); err != nil { // the job's step warns of losses
			return nil, err
		}
	} else {
		r.findVolumes(b.images, nil)
	}
	l, err := r.parse(u.o, name)
	b.jobs = []*loaded{l}
	return b, err
}

// nameContainer returns the name that steppe run would take, and adds the step that clears it if that is needed.
func (u *uploadRun) nameContainer(ctx context.Context, c *container) (string, error) {
	for name := range c.jobNames() {
		have, _, err := u.o.Client.Jobs().Get(ctx, name, nil)
		switch {
		case notFound(err):
			return name, nil
		case err != nil:
			return "", err
		case c.repeats(have):
			u.set.purge(have.Stub(nil, false)).what += ": its earlier run has ended"
			return name, nil
		case c.name != "" || hasEnded(have):
			return name, nil
		}
	}
	return "", errNoNumber
}

// describe adds the report, the job files and the network policies to the result.
func (u *uploadRun) describe(b *bundle) {
	b.sortNotes()
	for _, n := range b.Notes {
		line := api.ReportLine{File: u.relative(n.File), Line: n.Line, Object: n.Object, Verdict: string(n.Verdict), Text: u.relative(n.Text)}
		u.result.Report = append(u.result.Report, line)
		if n.Verdict == convert.Refused && !u.Upload.Force {
			u.result.Problems = append(u.result.Problems, api.FileMessage{File: line.File, Line: line.Line, Message: line.Text})
		}
	}
	for _, l := range b.jobs {
		u.result.Jobs = append(u.result.Jobs, api.JobFile{Namespace: l.job.Namespace, ID: l.job.ID, HCL: l.submission.Source})
	}
	for _, p := range b.Policies {
		u.result.Policies = append(u.result.Policies, &p.Policy)
	}
}

// planJobs adds the plans of new jobs, which comparing does not need.
func (u *uploadRun) planJobs(ctx context.Context) {
	for _, st := range u.set.steps {
		if st.request == nil || st.plan != nil || slices.Contains(u.set.created, st.namespace) {
			continue
		}
		// A job's plan may be refused for want of what an earlier step makes. The admission check has judged them together.
		plan, err := st.io.Client.Jobs().PlanWith(ctx, st.job, st.request, true, nil)
		if err != nil {
			warn(u.o, fmt.Sprintf("%s has no plan: %v", st.what, err))
			continue
		}
		st.plan = plan
	}
}

func (u *uploadRun) listSteps() {
	for _, st := range u.set.steps {
		if st.hidden {
			continue
		}
		out := api.ApplyStep{Verb: string(st.verb), Kind: st.kind, Namespace: st.namespace, Name: st.name, Note: st.note(), Done: st.done}
		if st.verb == verbKeep {
			out.Verb = string(verbUnchanged)
		}
		if st.job == nil {
			out.Keys = st.diff
		}
		if u.Mode == upload.Plan {
			out.Plan = st.plan
		}
		u.result.Steps = append(u.result.Steps, out)
	}
}

// digest covers the upload and the objects that it meets, but not the converted jobs. Those may differ between a plan
// and its application, which pulls images to read their ports and volumes.
func (u *uploadRun) digest() string {
	in := u.Upload
	in.Digest = ""
	sum := sha256.New()
	_ = json.NewEncoder(sum).Encode(in) // neither can fail
	fmt.Fprintf(sum, "%q %q\n", namespaceOf(u.o), u.options.set)
	for _, st := range u.set.steps {
		if !st.hidden {
			fmt.Fprintf(sum, "%s %s %q %q %d\n", st.verb, st.kind, st.namespace, st.name, st.index)
		}
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}
