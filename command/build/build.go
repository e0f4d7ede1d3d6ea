// Package build implements "build", which builds an image on the cluster, and the commands for builds.
package build

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/engine/build/detect"
	"github.com/steppe-project/steppe/engine/build/remote"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/images"
)

// maxSecretBytes limits one secret.
const maxSecretBytes = 512 << 10

// Build is "build".
var Build = &base.Command{
	Name: "build", Synopsis: "Build a container image on the cluster", Args: "[DIRECTORY]", MaxArgs: 1,
	Long: "Uploads the files that have changed, builds the Dockerfile on a node, and prints the image's digest. Jobs of the same namespace " +
		"can then use the image by its name. Without a Dockerfile, Steppe writes one for the project's language and framework.\n" +
		"Ctrl-C cancels the build. See also steppe build list, steppe build logs and steppe build cancel.",
	Example: "steppe build -t web .\nsteppe build -t web -build-arg MODE=production -secret id=npmrc,src=../npmrc .\n" +
		"steppe build -t registry.example.com/team/web:v2 -push .\nsteppe build -print",
	New: func() base.Runner { return &build{} },
}

type build struct {
	Options
	names       base.Strings
	push, print bool
	data        base.DataOptions
}

// Options are the flags of every command that builds.
type Options struct {
	file, target, memory, arch string
	args, secrets              base.Strings
	noCache                    bool
	// Guesses overrule those of a recipe.
	Guesses detect.Options
	// Builder is an image of Cloud Native Buildpacks.
	Builder string
}

// Flags registers the options. memory is the name of the one for the build's memory limit.
func (b *Options) Flags(fs *flag.FlagSet, memory string) {
	fs.StringVar(&b.file, "f", "", "The Dockerfile, or - to read that `file` from standard input. Default: the one in the directory.")
	fs.StringVar(&b.target, "target", "", "The `stage` to build. Default: the last.")
	fs.StringVar(&b.Guesses.Start, "start", "", "The shell `command` that starts source code, in place of a guess or of the project's own.")
	fs.StringVar(&b.Guesses.Build, "build", "", "Without a Dockerfile, the shell `command` that builds the code once its dependencies are installed.")
	fs.StringVar(&b.Guesses.Output, "output", "", "Without a Dockerfile, serve this `directory` as a static site after the build.")
	fs.StringVar(&b.Builder, "builder", "", "Build with the Cloud Native Buildpacks of this `image`, such as heroku/builder:24. "+
		"Default: the one in project.toml, unless there is a Dockerfile or this is none.")
	fs.Var(&b.args, "build-arg", "Set an ARG, as `NAME=VALUE`, or as NAME to take it from the environment. Can be repeated.")
	fs.Var(&b.secrets, "secret", "Give a `secret` to RUN --mount=type=secret, as id=ID,src=FILE or id=ID,env=VARIABLE. Can be repeated.")
	fs.BoolVar(&b.noCache, "no-cache", false, "Run every step again, and ask registries for newer base images.")
	fs.StringVar(&b.memory, memory, "", "The build's memory `limit`, in MB or as in 2g. Default: three quarters of what is free, at most 4g.")
	fs.StringVar(&b.arch, "arch", "", "Build on a node of this `architecture`, such as arm64.")
}

func (b *build) Flags(fs *flag.FlagSet) {
	b.Options.Flags(fs, "memory")
	fs.Var(&b.names, "t", "The image's `name`. Default: that of the directory.")
	fs.BoolVar(&b.push, "push", false, "Also send the image to the registry in its name, with STEPPE_REGISTRY_USER and "+
		"STEPPE_REGISTRY_PASSWORD, or else with the login of steppe registry login if you may read it.")
	fs.BoolVar(&b.print, "print", false, "Print the Dockerfile, and build nothing.")
	fs.BoolVar(&b.data.JSON, "json", false, "Print the build as JSON.")
}

func (b *build) Run(ctx context.Context, o *base.IO, args []string) error {
	project, err := b.Open(o, append(args, ".")[0])
	if err != nil {
		return err
	}
	written := project.File == "" && project.Detected != nil
	if project.Buildpacks != nil && (b.print || b.Guesses != (detect.Options{})) {
		return model.Errorf(model.CodeInvalid, "-print, -start, -build and -output are not for buildpacks: to build without those, give -builder none")
	}
	if !written && b.Guesses != (detect.Options{}) {
		return model.Errorf(model.CodeInvalid, "-start, -build and -output have no effect on a Dockerfile: write them into that")
	}
	if written {
		for _, note := range project.Detected.Notes {
			o.Say("%s", base.Clean(note))
		}
	}
	if b.print {
		if done, err := o.Data(b.data, map[string]string{"Dockerfile": string(project.Dockerfile)}); done {
			return err
		}
		_, err := o.Out.Write(project.Dockerfile)
		return err
	}
	if len(b.names) > 1 || b.push && len(b.names) == 0 {
		return model.Errorf(model.CodeInvalid, "give one name with -t; another build for a second name takes every step from the cache")
	}
	dir, err := filepath.Abs(append(args, ".")[0])
	if err != nil {
		return err
	}
	options, err := b.Read(o, append(b.names, strings.ToLower(strings.Join(strings.Fields(filepath.Base(dir)), "-")))[0])
	if err == nil && b.push {
		options.Request.Push = true
		options.Input.Login, err = login(ctx, o, options.Request.Name)
	}
	if err != nil {
		return err
	}
	if written {
		o.Say("%s. See the Dockerfile: steppe build -print", base.Clean(project.Detected.String()))
	}
	if d := project.Buildpacks; d != nil {
		for _, text := range d.LeftOut {
			o.Say("Left out: %s", base.Clean(text))
		}
	}
	built, err := project.Build(ctx, o.Client, options)
	if built == nil {
		return err
	}
	done, failure := o.Data(b.data, built)
	if !done && err == nil {
		o.Print("%s", built.Digest)
	}
	return cmp.Or(err, failure)
}

// File returns the value of -f.
func (b *Options) File() string { return b.file }

// Open returns a directory with the Dockerfile that the options choose.
func (b *Options) Open(o *base.IO, dir string) (*remote.Project, error) {
	if b.file != "-" {
		return remote.OpenWith(dir, remote.Choices{File: b.file, Options: b.Guesses, Builder: b.Builder})
	}
	if b.Builder != "" {
		return nil, model.Errorf(model.CodeInvalid, "a build has either a Dockerfile or a builder: leave out -f or -builder")
	}
	text, err := o.ReadFile(b.file, dockerfile.MaxBytes)
	return &remote.Project{Dir: dir, Dockerfile: text}, err
}

// Read returns the settings for the build of a name, whose progress goes to standard error.
func (b *Options) Read(o *base.IO, name string) (out remote.Options, err error) {
	out = remote.Options{
		Request: builds.Request{Name: name, Arch: strings.TrimPrefix(b.arch, "linux/")}, Say: cleanly(o), Log: o.Err,
		Input: builds.Input{Target: b.target, NoCache: b.noCache, Args: map[string]string{}, Secrets: map[string][]byte{}},
	}
	for _, arg := range b.args {
		key, value, given := strings.Cut(arg, "=")
		if !given {
			value, given = os.LookupEnv(key)
		}
		if !given {
			o.Say("Warning: %s is not in the environment, so that argument keeps its default", base.Clean(key))
			continue
		}
		out.Input.Args[key] = value
	}
	for _, text := range b.secrets {
		if err := readSecret(o, text, &out); err != nil {
			return out, err
		}
	}
	if out.Request.MemoryMB, err = strconv.Atoi(cmp.Or(b.memory, "0")); err != nil {
		out.Request.MemoryMB, err = apply.Megabytes("the build's limit", b.memory)
	}
	return out, err
}

func cleanly(o *base.IO) func(string, ...any) {
	return func(format string, args ...any) { o.Say("%s", base.Clean(fmt.Sprintf(format, args...))) }
}

// readSecret reads what an option names. Its errors do not quote the option, which may be the secret itself by mistake.
func readSecret(o *base.IO, option string, into *remote.Options) (err error) {
	malformed := model.Errorf(model.CodeInvalid, "write -secret as id=ID,src=FILE or id=ID,env=VARIABLE")
	fields := map[string]string{"id": "", "src": "", "source": "", "env": "", "type": ""}
	for field := range strings.SplitSeq(option, ",") {
		key, value, _ := strings.Cut(strings.TrimSpace(field), "=")
		if _, known := fields[key]; !known {
			return malformed
		}
		fields[key] = value
	}
	id, source := fields["id"], cmp.Or(fields["src"], fields["source"])
	if id == "" || source != "" && fields["env"] != "" {
		return malformed
	}
	if source != "" && fields["type"] != "env" {
		if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(source, "~/") { // a shell expands it only at the start of a word
			source = home + source[1:]
		}
		into.SecretFiles = append(into.SecretFiles, source)
		into.Input.Secrets[id], err = o.ReadFile(source, maxSecretBytes)
		return err
	}
	value, set := os.LookupEnv(cmp.Or(fields["env"], source, id))
	if !set {
		return model.Errorf(model.CodeInvalid, "the variable for the secret %s is not in the environment: export it, or name a file with src=", id)
	}
	into.Input.Secrets[id] = []byte(value)
	return nil
}

// login returns the login for a push. Nodes pull with the cluster's on anybody's behalf, but only those who may read it can push with it.
func login(ctx context.Context, o *base.IO, name string) (builds.Login, error) {
	if user := os.Getenv("STEPPE_REGISTRY_USER"); user != "" {
		return builds.Login{Username: user, Password: os.Getenv("STEPPE_REGISTRY_PASSWORD")}, nil
	}
	host, _, _ := strings.Cut(strings.ToLower(images.Canonical(name)), "/")
	v, _, err := o.Client.Variables().Get(ctx, model.RegistryLoginPath(host), &api.Query{Namespace: model.DefaultNamespace})
	if code := model.CodeOf(err); code == model.CodeNotFound || code == model.CodeDenied {
		return builds.Login{}, nil
	}
	if err != nil {
		return builds.Login{}, err
	}
	return builds.Login{Username: v.Items["username"], Password: v.Items["password"]}, nil
}
