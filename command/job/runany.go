package job

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// RunAny is "run". It runs an image, or a job file as "job run" does.
var RunAny = &base.Command{
	Name: "run", Synopsis: "Run an image, or a job file", Args: "IMAGE [COMMAND [ARG...]] | FILE", MinArgs: 1, MaxArgs: -1, Verbatim: 2,
	Long: `Runs a container on the cluster, and waits until it is running. The options are modelled on those of docker run. ` +
		`Put them before COMMAND, and put -- before a COMMAND that has options of its own. ` +
		`With -o, the command writes a job file instead, which you can edit and run later.
The job is named after the image, such as web, and further jobs with the same image become web-2, web-3 and so on. ` +
		`With -name, you choose the name, and an existing job of that name is replaced in a release. ` +
		`What steppe env, domain and set have set stays; anything else that the options leave out is named, and removed.
Each VOLUME of the image at which -v mounts nothing gets a volume that keeps its data through updates, except with -once.
If the argument is a file, or - for standard input, it is read as a job file. The command then acts as steppe job run, with all of its options.`,
	Example: "steppe run -p 8080:80 nginx\nsteppe run nginx -domain shop.example.com\nsteppe run -e POSTGRES_PASSWORD=x -v " +
		"data:/var/lib/postgresql/data -m 1g postgres:17\nsteppe run -once alpine ls -l /\nsteppe run -o web.hcl nginx -p 8080:80\nsteppe run web.hcl",
	New: func() base.Runner { return &runAny{} },

	WarnsOfRisks: true,
}

type runAny struct {
	run
	apply.Container
	flags   *flag.FlagSet
	write   string
	yes     bool
	release *apps.Release // set once the job is registered, if the command has to follow it
}

func (r *runAny) Flags(fs *flag.FlagSet) {
	r.flags = fs
	r.run.Flags(fs)
	c := &r.Container
	fs.Var((*base.Strings)(&c.Ports), "p", "Publish a `port`: HOST:CONTAINER, 127.0.0.1:HOST:CONTAINER for the machine alone, "+
		"or the container's for any free one of the machine. Ports may be ranges, as in 8000-8002:80-82. May be given many times.")
	fs.Var((*base.Strings)(&c.Domains), "domain",
		"Serve the container under this `host` name on every node, with HTTPS. auto takes a name below the cluster's domain. May be given many times.")
	fs.IntVar(&c.DomainPort, "domain-port", 0,
		"The container's `port` that serves HTTP for -domain. The default is the one that -p or the image names, else 80.")
	fs.Var((*base.Strings)(&c.Env), "e", "A `variable` KEY=value, or KEY for the value it has here. May be given many times.")
	fs.Var((*base.Strings)(&c.EnvFiles), "env-file", "A `file` of KEY=value lines.")
	fs.StringVar(&c.Release, "release", "", "A shell `command`, such as a migration, that must succeed in the new image before the container is updated.")
	fs.StringVar(&c.Reason, "reason", "", "A `text` for the list of releases.")
	fs.BoolVar(&r.yes, "yes", false, "Do not ask at a terminal before an update removes something.")
	fs.Var((*base.Strings)(&c.Volumes), "v",
		"A `volume` NAME:/path/inside, which is made on first use and outlives the job, or /path/of/the/machine:/path/inside where the agent allows it.")
	fs.StringVar(&c.Name, "name", "", "The job's `name`.")
	fs.StringVar(&c.Memory, "m", "", "The `memory` that it may use, such as 512m.")
	fs.IntVar(&c.CPU, "cpu", 0, "The CPU to reserve for it, in `MHz`.")
	fs.Float64Var(&c.CPUs, "cpus", 0, "The most `cores` that it may use, such as 1.5.")
	fs.StringVar(&c.GPUs, "gpus", "", "The `number` of GPUs to reserve for it. all means 1.")
	fs.IntVar(&c.Count, "count", 1, "The number of `instances`.")
	fs.StringVar(&c.User, "u", "", "The `user` in the container.")
	fs.StringVar(&c.WorkDir, "w", "", "The working `directory` in the container.")
	fs.Func("entrypoint", "A `command` instead of the image's entrypoint; \"\" for none.", func(text string) error {
		c.Entrypoint = &text
		return nil
	})
	fs.BoolVar(&c.Init, "init", false, "Run an init process as process 1, which forwards signals and reaps zombies.")
	fs.StringVar(&c.Network, "network", "", "The `network`: host is the machine's, none has none, and any other is a Compose network to join.")
	fs.StringVar(&c.Hostname, "hostname", "", "The container's host `name`.")
	fs.BoolVar(&c.Privileged, "privileged", false, "Give the container nearly all privileges of the machine, if the agent allows it.")
	fs.BoolVar(&c.NoHealthCheck, "no-healthcheck", false, "Do not run the image's HEALTHCHECK.")
	fs.BoolVar(&c.Once, "once", false,
		"Run the container once, wait for it to exit, and print its output. Without this option, it is restarted whenever it exits.")
	fs.BoolVar(&c.Once, "rm", false, "The same as -once.")
	fs.BoolVar(&r.detach, "d", false, "The same as -detach.")
	fs.StringVar(&r.write, "o", "", "Write the job `file` instead of running it; - is standard output.")
}

// isRepository reports whether arg is the address of a git repository. The name of an image may begin with https:// too.
func isRepository(arg string) bool {
	arg, _, _ = strings.Cut(arg, "#")
	rest := strings.TrimPrefix(strings.TrimPrefix(arg, "https://"), "http://")
	for _, prefix := range []string{"git@", "git://", "git::", "git+", "ssh://", "github.com/", "gitlab.com/", "bitbucket.org/"} {
		if strings.HasPrefix(rest, prefix) {
			return !strings.HasPrefix(rest, "git@sha256:")
		}
	}
	last := path.Base(rest)
	return strings.HasSuffix(last, ".git") && !strings.Contains(last, ":") // ".git" after a colon is part of an image tag
}

// isFile reports whether arg is a job file rather than an image. A missing file with a job file's extension counts
// as a file, so that job run reports it as missing.
func isFile(arg string) bool {
	if info, err := os.Stat(arg); arg == "-" || err == nil && (!info.IsDir() || arg[0] == '.' || arg[0] == '/' || strings.HasSuffix(arg, "/")) {
		return true
	}
	return slices.Contains([]string{".hcl", ".nomad", ".json", ".yaml", ".yml"}, strings.ToLower(filepath.Ext(arg)))
}

func (r *runAny) Run(ctx context.Context, o *base.IO, args []string) error {
	if !isFile(args[0]) && isRepository(args[0]) {
		// Leave the address out of the message, because it may contain a password.
		return model.Errorf(model.CodeInvalid, "a git repository is no image: steppe deploy builds and runs it")
	}
	if isFile(args[0]) {
		if len(args) > 1 {
			return model.Errorf(model.CodeInvalid, "%s is a job file, which takes no arguments: set variables with -var", args[0])
		}
		if len(r.Domains) > 0 {
			return model.Errorf(model.CodeInvalid, "-domain is for an image. In %s, give the service a route block", args[0])
		}
		if r.GPUs != "" {
			return model.Errorf(model.CodeInvalid, "-gpus is for an image. In %s, give the task's resources a device block", args[0])
		}
		if r.Release != "" {
			return model.Errorf(model.CodeInvalid, "-release is for an image. For %s, use steppe set APP -release", args[0])
		}
		if unused := r.given("p domain-port e v name m cpu count u w entrypoint init network hostname privileged no-healthcheck once rm o"); unused != "" {
			warn(o, fmt.Sprintf("-%s is for an image, and has no effect on %s", unused, args[0]))
		}
		r.bundle.EnvFiles = r.EnvFiles
		r.bundle.Reason = r.Reason
		return r.run.Run(ctx, o, args)
	}
	if name := r.given("regions output check-index"); name != "" {
		return model.Errorf(model.CodeInvalid, "-%s is for a job file: write one with -o FILE, and run that", name)
	}
	r.Image, r.Command = args[0], args[1:]
	r.Parsing = r.file
	if r.Count < 1 {
		return model.Errorf(model.CodeInvalid, "-count must be at least 1, not %d", r.Count)
	}
	if r.GPUs == apply.AllGPUs {
		o.Say("-gpus all reserves one GPU. Write a number for more.")
	}
	if r.write == "" {
		o.AwaitAgent(ctx)
	}
	images := session(o).Images(ctx, r.write == "")
	if err := r.ChooseDomainPort(images.TCPPorts); err != nil {
		return err
	}
	if r.write != "" {
		r.FindVolumes(images, nil)
		return r.save(o)
	}
	return r.start(ctx, o, images)
}

// given returns the first of some options that the command line has, or "".
func (r *runAny) given(names string) string {
	for name := range strings.FieldsSeq(names) {
		if base.Given(r.flags, name) {
			return name
		}
	}
	return ""
}

// dropRights fits a container with -u to a strict namespace, since no option gives up capabilities.
func (r *runAny) dropRights(ctx context.Context, o *base.IO, job *model.Job) {
	if r.User == "" {
		return
	}
	name := cmp.Or(job.Namespace, o.Client.Config().Namespace, model.DefaultNamespace)
	if ns, _, err := o.Client.Namespaces().Get(ctx, name, nil); err == nil { // otherwise the servers say what is wrong
		ns.DropRights(job)
	}
}

// save writes the job file.
func (r *runAny) save(o *base.IO) error {
	text, err := r.HCL(r.JobName())
	if err != nil {
		return err
	}
	if r.write == "-" {
		o.Print("%s", strings.TrimRight(string(text), "\n"))
		return nil
	}
	if err := base.WriteNew(r.write, string(text)); err != nil {
		return err
	}
	o.Say("Wrote %s. Run it with: steppe run %s", r.write, r.write)
	return nil
}

// start registers the job, under the next free name if none was given.
func (r *runAny) start(ctx context.Context, o *base.IO, images *apply.ImageIndex) error {
	for name := range r.JobNames() {
		if _, err := r.Parse(session(o), name); err != nil { // validate before the image pull, which may take long
			return err
		}
		if err := r.KeepVolumes(ctx, session(o), images, name); err != nil {
			return err
		}
		l, err := r.load(o, name)
		if err != nil {
			return err
		}
		r.dropRights(ctx, o, l.Job)
		out, err := r.register(ctx, o, l)
		if err != nil {
			return err
		}
		if out == nil {
			continue
		}
		warn(o, out.Warnings)
		note(o.Say, out.Note)
		if r.release != nil {
			if err := r.awaitRelease(ctx, o, r.release, out); err != nil || r.detach {
				return err
			}
			return r.addresses(ctx, o, l.Job)
		}
		r.container = true
		err = r.end(ctx, o, out, l.Job.ID, l.Job.Namespace)
		switch {
		case r.detach:
			return err
		case r.Once:
			return errors.Join(err, r.output(ctx, o, l.Job))
		case err != nil:
			return err
		}
		return r.addresses(ctx, o, l.Job)
	}
	return apply.ErrNoNumber
}

// load builds and validates the container's job under the given name.
func (r *runAny) load(o *base.IO, name string) (*apply.JobFile, error) {
	l, err := r.Parse(session(o), name)
	if err != nil {
		return nil, err
	}
	return l, bare(l.Check(session(o)))
}

// register registers the job. It returns nil if a running job already has the name, unless -name was given, in
// which case it updates that job.
func (r *runAny) register(ctx context.Context, o *base.IO, l *apply.JobFile) (*api.Registered, error) {
	q := &api.Query{Namespace: l.Job.Namespace}
	have, _, err := o.Client.Jobs().Get(ctx, l.Job.ID, q)
	known := err == nil
	// With -d, a token that may submit but not read jobs is enough.
	if err != nil && model.CodeOf(err) != model.CodeNotFound && !(r.detach && model.CodeOf(err) == model.CodeDenied) {
		return nil, err
	}
	if known && r.Repeats(have) {
		if _, err := o.Client.Jobs().Deregister(ctx, l.Job.ID, true, false, q); err != nil {
			return nil, err
		}
		known = false
	}
	req := &api.Register{Submission: l.Submission, EnforceIndex: r.Name == "", KeepScaled: r.Name != "" && !r.keep.reset}
	if r.Name != "" {
		req.KeepSettings = &model.KeepSettings{} // also with -reset-counts
	}
	if known && req.EnforceIndex {
		if !apply.HasEnded(have) {
			return nil, nil
		}
		req.JobModifyIndex = have.JobModifyIndex
	}
	takesNameOver := known && r.Name == "" // the ended job was another container
	req.Force = r.bundle.Force || takesNameOver
	updates := known && !apply.HasEnded(have)
	if updates {
		removed := seq.Map(apply.Removed(ctx, session(o), have, l.Job), func(part string) string { return "this removes " + part })
		if err := r.accept(ctx, o, removed, "To change one thing, use steppe env set, steppe domain add or steppe set."); err != nil {
			return nil, err
		}
	}
	out, release, err := r.Register(ctx, session(o), l.Job, req)
	if out == nil && err == nil && r.Name != "" {
		return nil, model.Errorf(model.CodeConflict, "somebody else has changed the job meanwhile: try again")
	}
	if updates || release != nil && out.EvalID == "" {
		r.release = release
	}
	if overtaken(ctx, o, l.Job, req, err) {
		return nil, nil // somebody else took the name first
	}
	return out, err
}

// overtaken reports whether a registration failed because the job's modify index has changed. It reads the job to
// find out, because an exceeded quota gives the same error code.
func overtaken(ctx context.Context, o *base.IO, job *model.Job, req *api.Register, err error) bool {
	if !req.EnforceIndex || model.CodeOf(err) != model.CodeConflict {
		return false
	}
	q := &api.Query{}
	if job.Namespace != model.DefaultNamespace {
		q.Namespace = job.Namespace
	}
	changed := errtext.JobChanged.In(err)
	now, _, err := o.Client.Jobs().Get(ctx, job.ID, q)
	if model.CodeOf(err) == model.CodeDenied {
		return changed
	}
	return model.CodeOf(err) == model.CodeNotFound && req.JobModifyIndex != 0 || err == nil && now.JobModifyIndex != req.JobModifyIndex
}

// output prints what the instances of a job wrote.
func (r *runAny) output(ctx context.Context, o *base.IO, job *model.Job) error {
	allocs, err := r.instances(ctx, o, job)
	if err != nil {
		return err
	}
	for _, a := range allocs {
		for frame, err := range o.Client.Allocations().Output(ctx, a.ID, api.Output{Task: job.TaskGroups[0].Tasks[0].Name}) {
			if model.CodeOf(err) == model.CodeNotFound {
				break // it never started
			}
			if err != nil {
				return err
			}
			for _, c := range frame.Chunks {
				to := o.Out
				if c.Stderr {
					to = o.Err
				}
				if _, err := to.Write(c.Data); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// instances returns the job's allocations with their allocated resources.
func (r *runAny) instances(ctx context.Context, o *base.IO, job *model.Job) ([]*model.AllocListStub, error) {
	allocs, _, err := o.Client.Allocations().List(ctx, &api.Query{
		Namespace: job.Namespace, Filter: fmt.Sprintf("JobID == %q", job.ID), Params: map[string]string{"resources": "true"},
	})
	return slices.DeleteFunc(allocs, func(a *model.AllocListStub) bool { return a.DesiredStatus != model.DesiredRun }), err
}

// addresses prints where the published ports are.
func (r *runAny) addresses(ctx context.Context, o *base.IO, job *model.Job) error {
	if len(r.Ports) == 0 {
		return nil
	}
	allocs, err := r.instances(ctx, o, job)
	if err != nil {
		return err
	}
	for _, a := range allocs {
		if a.AllocatedResources == nil {
			continue
		}
		for _, p := range a.AllocatedResources.Shared.Ports {
			o.Print("%s -> %d", address(a, p), p.To)
		}
	}
	return nil
}

// accept warns of what an update would lose, and asks for confirmation if the session is interactive.
func (r *runAny) accept(ctx context.Context, o *base.IO, losses []string, advice string) error {
	warn(o, strings.Join(losses, "\n"))
	if len(losses) > 0 && !r.yes && o.Live && base.Terminal(o.In) != nil && o.Confirm(ctx) != nil {
		return &base.Exit{Code: base.ExitError, Text: apply.NothingChanged + " " + advice}
	}
	return nil
}

// awaitRelease follows a release or, with -detach, says how to.
func (r *runAny) awaitRelease(ctx context.Context, o *base.IO, release *apps.Release, out *api.Registered) error {
	switch {
	case !r.detach:
		return follow.Release(ctx, o, release)
	case out.EvalID != "":
		return r.end(ctx, o, out, release.App, release.Namespace)
	}
	o.Say("v%d has begun. See: steppe releases %s", release.Number, base.Clean(release.App))
	return nil
}
