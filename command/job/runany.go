package job

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// RunAny is "run". It runs an image, or a job file as "job run" does.
var RunAny = &base.Command{
	Name: "run", Synopsis: "Run an image, or a job file", Args: "IMAGE [COMMAND [ARG...]] | FILE", MinArgs: 1, MaxArgs: -1, Verbatim: 2,
	Long: `Runs a container on the cluster, and waits until it is running. The options are modelled on those of docker run. ` +
		`Put them before COMMAND, and put -- before a COMMAND that has options of its own. ` +
		`With -o, the command writes a job file instead, which you can edit and run later.
The job is named after the image, such as web, and further jobs with the same image become web-2, web-3 and so on. ` +
		`With -name, you choose the name, and an existing job of that name is updated.
Each VOLUME of the image at which -v mounts nothing gets a volume that keeps its data through updates, except with -once.
If the argument is a file, or - for standard input, it is read as a job file. The command then acts as steppe job run, with all of its options.`,
	Example: "steppe run -p 8080:80 nginx\nsteppe run nginx -domain shop.example.com\nsteppe run -e POSTGRES_PASSWORD=x -v " +
		"data:/var/lib/postgresql/data -m 1g postgres:17\nsteppe run -once alpine ls -l /\nsteppe run -o web.hcl nginx -p 8080:80\nsteppe run web.hcl",
	New: func() base.Runner { return &runAny{} },
}

// maxNumbers is the highest suffix tried when naming a job after its image, as in web-2.
const maxNumbers = 1000

type runAny struct {
	run
	container
	write string
}

func (r *runAny) Flags(fs *flag.FlagSet) {
	r.run.Flags(fs)
	c := &r.container
	fs.Var(&c.ports, "p", "Publish a `port`: HOST:CONTAINER, 127.0.0.1:HOST:CONTAINER for the machine alone, "+
		"or the container's for any free one of the machine. Ports may be ranges, as in 8000-8002:80-82. May be given many times.")
	fs.Var(&c.domains, "domain",
		"Serve the container under this `host` name on every node, with HTTPS. auto takes a name below the cluster's domain. May be given many times.")
	fs.IntVar(&c.domainPort, "domain-port", 0,
		"The container's `port` that serves HTTP for -domain. The default is the one that -p or the image names, else 80.")
	fs.Var(&c.env, "e", "A `variable` KEY=value, or KEY for the value it has here. May be given many times.")
	fs.Var(&c.envFiles, "env-file", "A `file` of KEY=value lines.")
	fs.Var(&c.volumes, "v",
		"A `volume` NAME:/path/inside, which is made on first use and outlives the job, or /path/of/the/machine:/path/inside where the agent allows it.")
	fs.StringVar(&c.name, "name", "", "The job's `name`.")
	fs.StringVar(&c.memory, "m", "", "The `memory` that it may use, such as 512m.")
	fs.IntVar(&c.cpu, "cpu", 0, "The CPU to reserve for it, in `MHz`.")
	fs.StringVar(&c.gpus, "gpus", "", "The `number` of GPUs to reserve for it. all means 1.")
	fs.IntVar(&c.count, "count", 1, "The number of `instances`.")
	fs.StringVar(&c.user, "u", "", "The `user` in the container.")
	fs.StringVar(&c.workDir, "w", "", "The working `directory` in the container.")
	fs.Func("entrypoint", "A `command` instead of the image's entrypoint; \"\" for none.", func(text string) error {
		c.entrypoint = &text
		return nil
	})
	fs.BoolVar(&c.init, "init", false, "Run an init process as process 1, which forwards signals and reaps zombies.")
	fs.StringVar(&c.network, "network", "", "The `network`: host is the machine's, none has none.")
	fs.StringVar(&c.hostname, "hostname", "", "The container's host `name`.")
	fs.BoolVar(&c.privileged, "privileged", false, "Give the container nearly all privileges of the machine, if the agent allows it.")
	fs.BoolVar(&c.once, "once", false,
		"Run the container once, wait for it to exit, and print its output. Without this option, it is restarted whenever it exits.")
	fs.BoolVar(&c.once, "rm", false, "The same as -once.")
	fs.BoolVar(&r.detach, "d", false, "The same as -detach.")
	fs.StringVar(&r.write, "o", "", "Write the job `file` instead of running it; - is standard output.")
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
	if isFile(args[0]) {
		if len(args) > 1 {
			return model.Errorf(model.CodeInvalid, "%s is a job file, which takes no arguments: set variables with -var", args[0])
		}
		if len(r.domains) > 0 {
			return model.Errorf(model.CodeInvalid, "-domain is for an image. In %s, give the service a route block", args[0])
		}
		if r.gpus != "" {
			return model.Errorf(model.CodeInvalid, "-gpus is for an image. In %s, give the task's resources a device block", args[0])
		}
		r.bundle.envFiles = r.envFiles
		return r.run.Run(ctx, o, args)
	}
	r.image, r.command = args[0], args[1:]
	if r.count < 1 {
		return model.Errorf(model.CodeInvalid, "-count must be at least 1, not %d", r.count)
	}
	if r.gpus == allGPUs {
		o.Say("-gpus all reserves one GPU. Write a number for more.")
	}
	if r.write == "" {
		o.AwaitAgent(ctx)
	}
	images := &imageIndex{ctx: ctx, o: o, pull: r.write == ""}
	if err := r.chooseDomainPort(images.ports); err != nil {
		return err
	}
	if r.write != "" {
		r.findVolumes(images, nil)
		return r.save(o)
	}
	return r.start(ctx, o, images)
}

// save writes the job file.
func (r *runAny) save(o *base.IO) error {
	text, err := r.hcl(r.jobName())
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
func (r *runAny) start(ctx context.Context, o *base.IO, images *imageIndex) error {
	for name := range r.jobNames() {
		if _, err := r.parse(o, name); err != nil { // before the pull, which may take long
			return err
		}
		losses, err := r.keepVolumes(ctx, o, images, name)
		if err := cmp.Or(err, acceptLosses(ctx, o, losses)); err != nil {
			return err
		}
		l, err := r.load(o, name)
		if err != nil {
			return err
		}
		out, err := r.register(ctx, o, l)
		if err != nil {
			return err
		}
		if out == nil {
			continue
		}
		warn(o, out.Warnings)
		err = r.end(ctx, o, out, l.job.ID, l.job.Namespace)
		switch {
		case r.detach:
			return err
		case r.once:
			return errors.Join(err, r.output(ctx, o, l.job))
		case err != nil:
			return err
		}
		return r.addresses(ctx, o, l.job)
	}
	return errNoNumber
}

var errNoNumber = model.Errorf(model.CodeConflict, "there are %d jobs of this image: give it a -name", maxNumbers)

// jobNames yields the names to try for the job, such as web and web-2.
func (c *container) jobNames() iter.Seq[string] {
	return func(yield func(string) bool) {
		first := c.jobName()
		more := yield(first)
		for n := 2; more && n <= maxNumbers; n++ {
			more = yield(fmt.Sprintf("%s-%d", first, n))
		}
	}
}

// hasEnded reports whether a job's name is free for another container.
func hasEnded(job *model.Job) bool { return job.Stop || job.Status == model.JobStatusDead }

// repeats reports whether the job that has the container's name must be purged first. Registering the same batch job
// again would leave it complete, and run nothing.
func (c *container) repeats(have *model.Job) bool {
	return c.once && have.Type == model.JobTypeBatch && have.Status == model.JobStatusDead
}

// load builds and validates the container's job under the given name.
func (r *runAny) load(o *base.IO, name string) (*loaded, error) {
	l, err := r.parse(o, name)
	if err != nil {
		return nil, err
	}
	return l, l.check(o)
}

func (r *runAny) parse(o *base.IO, name string) (*loaded, error) {
	text, err := r.hcl(name)
	if err != nil {
		return nil, err
	}
	l, err := r.run.file.parse(name+".hcl", text)
	if err != nil {
		return nil, err
	}
	l.inNamespace(o)
	l.from = "job " + name
	return l, nil
}

// register registers the job. It returns nil if a running job already has the name, unless -name was given, in
// which case it updates that job.
func (r *runAny) register(ctx context.Context, o *base.IO, l *loaded) (*api.Registered, error) {
	q := &api.Query{Namespace: l.job.Namespace}
	have, _, err := o.Client.Jobs().Get(ctx, l.job.ID, q)
	known := err == nil
	// With -d, a token that may submit but not read jobs is enough.
	if err != nil && !notFound(err) && !(r.detach && model.CodeOf(err) == model.CodeDenied) {
		return nil, err
	}
	if known && r.repeats(have) {
		if _, err := o.Client.Jobs().Deregister(ctx, l.job.ID, true, false, q); err != nil {
			return nil, err
		}
		known = false
	}
	req := &api.Register{Submission: l.submission, EnforceIndex: r.name == ""}
	if known && req.EnforceIndex {
		if !hasEnded(have) {
			return nil, nil
		}
		req.JobModifyIndex = have.JobModifyIndex
	}
	out, err := o.Client.Jobs().Register(ctx, l.job, req)
	if overtaken(ctx, o, l.job, req, err) {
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
	refusal := err.Error()
	now, _, err := o.Client.Jobs().Get(ctx, job.ID, q)
	if model.CodeOf(err) == model.CodeDenied {
		return strings.Contains(refusal, "modify index")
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
	if len(r.ports) == 0 {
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
