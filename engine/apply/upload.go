package apply

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// uploadHost takes the place of the machine's name in the record of a Compose project that was uploaded.
const uploadHost = "a client of the HTTP API"

// uploadDir is where uploaded files are. A Compose project without a name is called after it.
func uploadDir(set string) string { return "/upload/" + cmp.Or(projectName(set), "app") }

// runUpload processes an upload, whose files must be in the working directory. It returns an error only for failures that the
// upload's content did not cause.
func runUpload(client *api.Client, r *upload.Request) (*api.ApplyResult, error) {
	in := &r.Upload
	s := NewSet(&Session{Client: client}, Options{
		Set: in.Set, Prune: in.Prune, Force: in.Force, DryRun: r.Mode != upload.Apply, Register: api.Register{KeepScaled: true},
		Forecast: r.Mode == upload.Plan, converts: r.Mode == upload.Convert, upload: in,
	})
	if w := r.Watch; w != nil {
		s.options.watch, s.options.Reason, s.options.Reset, s.options.Forecast = w, w.Reason, w.Reset, w.Forecast
		s.options.compares = r.Mode == upload.Plan && w.Unreviewed == nil
	}
	ctx := context.Background() // no cancellation needed: the agent kills this process
	digest, err := s.planUpload(ctx)
	switch {
	case retry.Transient(err):
		return nil, err
	case digest == "" || s.needsPerson() != "" || r.Watch != nil && r.Mode == upload.Plan:
	case r.Mode == upload.Plan:
		s.planJobs(ctx)
	case in.Digest != "" && in.Digest != digest:
		return nil, model.Errorf(model.CodeConflict,
			"the files, or the jobs and variables that they change, are not as they were in the plan. Nothing was changed: plan again")
	default:
		err = s.CarryOut(ctx)
	}
	if isStale := model.CodeOf(err) == model.CodeConflict; digest != "" && r.Watch != nil && (isStale || retry.Transient(err)) { // its plan was good
		return nil, model.Errorf(model.CodeUnavailable, "%w", err)
	}
	return s.Result(err), nil
}

// planUpload reads the upload, and returns the digest of its plan. An upload that is refused or only converted has none.
func (s *Set) planUpload(ctx context.Context) (string, error) {
	read := s.readFiles
	if s.options.upload.Image != nil {
		read = s.readImage
	} else if s.options.watch != nil {
		read = s.readWatched
	}
	if err := read(ctx); err != nil {
		return "", err
	}
	refused := s.bundle.Count(convert.Refused) > 0 && !s.options.Force
	if err := s.bundle.CheckJobFiles(); err != nil || refused || s.options.converts {
		return "", err
	}
	if _, err := s.Plan(ctx); err != nil {
		return "", err
	}
	return s.Digest(), nil
}

// readFiles reads the files. It leaves the set without a name only for a single job file.
func (s *Set) readFiles(ctx context.Context) error {
	a := s.options
	a.setGiven = a.Set != ""
	a.whole = a.setGiven
	if err := checkSetName(a.Set); err != nil {
		return err
	}
	for _, name := range seq.SortedKeys(s.options.upload.Vars) {
		a.Files.Vars = append(a.Files.Vars, name+"="+s.options.upload.Vars[name])
	}
	if !s.options.converts {
		s.readList(ctx)
	}
	b, err := s.read(ctx, []string{topOf(s.options.upload.Files)})
	if err != nil {
		return err
	}
	for _, l := range slices.Concat(b.jobs, b.declared) {
		// A value that is meant for a Compose file may be a password, which must not be stored with a job file.
		if text := l.Submission; text != nil {
			maps.DeleteFunc(text.VariableFlags, func(name, _ string) bool { return !strings.Contains(text.Source, name) })
		}
	}
	alone := len(b.Sources) == 0 && len(b.jobs) == 1 && len(b.Variables)+len(b.Policies) == 0 && !b.hasBlocks()
	if a.Set == "" && !a.converts && !alone {
		a.Set = defaultSet(b)
		s.readList(ctx)
	}
	return nil
}

// topOf returns the path to apply for an upload: its only file, or the directory that contains all its files.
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

// defaultSet returns the default set name for an upload: the name of its alphabetically first job. A fixed default would group
// unrelated uploads together.
func defaultSet(b *Bundle) string {
	if len(b.jobs) == 0 {
		return "uploads"
	}
	first := slices.MinFunc(b.jobs, func(x, y *JobFile) int { return strings.Compare(x.Job.ID, y.Job.ID) })
	name := notInSetName().ReplaceAllString(first.Job.ID, "_")
	return name[:min(len(name), maxSetName)]
}

// readImage makes the job of steppe run IMAGE.
func (s *Set) readImage(ctx context.Context) error {
	in := s.options.upload.Image
	r := &Container{
		Image: strings.TrimSpace(in.Image), Name: in.Name, Command: in.Command, Ports: in.Ports, Domains: in.Domains, DomainPort: in.DomainPort,
		Env: in.Env, Volumes: in.Volumes, Count: cmp.Or(in.Count, 1), CPU: in.CPU, Memory: in.Memory, Once: in.Once,
		Secrets: in.Secrets, Release: in.Release,
	}
	if r.Image == "" {
		return model.Errorf(model.CodeInvalid, "name an image, such as nginx")
	}
	if i := slices.IndexFunc(slices.Concat(in.Env, in.Secrets), func(kv string) bool { return !strings.Contains(kv, "=") }); i >= 0 {
		return model.Errorf(model.CodeInvalid, "variable %d of the environment has no value: write KEY=value", i+1)
	}
	b := &Bundle{images: s.o.Images(ctx, !s.options.DryRun), o: s.o}
	if err := r.ChooseDomainPort(b.images.TCPPorts); err != nil {
		return err
	}
	name := r.JobName()
	if !s.options.converts {
		var err error
		if name, err = s.nameContainer(ctx, r); err != nil {
			return err
		}
		if err := r.KeepVolumes(ctx, s.o, b.images, name); err != nil {
			return err
		}
	} else {
		r.FindVolumes(b.images, nil)
	}
	l, err := r.Parse(s.o, name)
	if err == nil {
		b.jobs = []*JobFile{l}
		b.Variables = r.variables(l.Job)
		s.bundle = b
	}
	return err
}

// nameContainer returns the job name that steppe run would choose, and adds a step to remove an old job of that name if needed.
func (s *Set) nameContainer(ctx context.Context, c *Container) (string, error) {
	for name := range c.JobNames() {
		have, _, err := s.o.Client.Jobs().Get(ctx, name, nil)
		switch {
		case notFound(err):
			return name, nil
		case err != nil:
			return "", err
		case c.Repeats(have):
			s.purge(have.Stub(nil, false)).What += ": its earlier run has ended"
			return name, nil
		case c.Name != "" || HasEnded(have):
			return name, nil
		}
	}
	return "", ErrNoNumber
}

// planJobs adds the plans of new jobs, which set.compare does not compute.
func (s *Set) planJobs(ctx context.Context) {
	for _, st := range s.steps {
		if st.request == nil || st.Plan != nil || slices.Contains(s.created, st.namespace) {
			continue
		}
		// Planning one job may fail because it needs something that an earlier step creates. The admission check has already
		// validated all steps together.
		plan, err := st.Client.Jobs().PlanWith(ctx, st.Job, st.request, true, nil)
		if err != nil {
			s.o.warn("%s has no plan: %v", st.What, err)
			continue
		}
		st.Plan = plan
	}
}
