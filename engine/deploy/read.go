package deploy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/loader"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/engine/build/detect"
	"github.com/steppe-project/steppe/engine/build/platform"
	"github.com/steppe-project/steppe/engine/build/remote"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	downloadTimeout = time.Minute
	// envPlatformFile is the variable that says whether to use or to ignore the file of another platform.
	envPlatformFile = "STEPPE_PLATFORM_FILE"
	// metaPlatformFiles marks the jobs of an app whose first deploy looked for such a file.
	metaPlatformFiles = "steppe.platform-files"
)

var (
	fileURL = lazy.Regexp(`(?i)^https?://[^?#]+\.ya?ml([?#]|$)`)
	// appliedName matches what may be a job file, a Compose file or a manifest.
	appliedName = lazy.Regexp(`\.(hcl|nomad|ya?ml|json)$`)
	projectName = lazy.Regexp(`(?m)^name\s*:\s*["']?([\w-]+)`)
	// mayBuild matches a Compose file that builds an image, or includes one that may.
	mayBuild = lazy.Regexp(`(?m)^[^#\n]*\b(build|include|extends)["']?\s*:`)
)

// IsFileURL reports whether a text is the URL of a Compose file, rather than that of a repository.
func IsFileURL(text string) bool { return fileURL().MatchString(text) }

// read finds out what Path is, builds its images, and converts it.
func (r *run) read(ctx context.Context) (*apply.Bundle, error) {
	if IsFileURL(r.Path) {
		return r.readURL(ctx)
	}
	if err := r.findApp(ctx); err != nil {
		return nil, err
	}
	if err := r.findCode(ctx); err != nil {
		return nil, err
	}
	if r.code != nil {
		return r.readCode(ctx)
	}
	if err := r.checkUnbuilt(ctx); err != nil {
		return nil, err
	}
	r.newSet(func(o *convert.Options) { r.offerValues(ctx, o) })
	bundle, err := r.set.Read(ctx, []string{r.Path})
	if err != nil {
		return nil, err
	}
	return bundle, r.checkProject(bundle)
}

// checkUnbuilt converts a Compose project without its builds, so that it is not refused only after them.
func (r *run) checkUnbuilt(ctx context.Context) error {
	if r.Force && len(r.Domains)+len(r.databases) == 0 || !slices.ContainsFunc(append(apply.ComposeFiles(r.Path), r.Path), hasBuilds) {
		return nil
	}
	trial := *r // a template takes its domains from it
	options := trial.setOptions(func(o *convert.Options) {
		trial.offerValues(ctx, o)
		o.Build = func(b convert.Build) (convert.Built, error) { // a built service is known by its digest
			return convert.Built{Image: b.Image + "@sha256:" + strings.Repeat("0", 64)}, nil
		}
	})
	options.DryRun = true
	r.set = apply.NewSet(&apply.Session{Client: r.client, Note: func(string) {}, Warn: func(string) {}}, options)
	bundle, err := r.set.Read(ctx, []string{r.Path})
	if err != nil {
		return err
	}
	if err := r.checkProject(bundle); err != nil {
		return err
	}
	if r.Force || bundle.Count(convert.Refused) == 0 {
		return trial.checkMainService(bundle)
	}
	// Other notes may come from the lack of images.
	bundle.Notes = seq.Select(bundle.Notes, func(n convert.Note) bool { return n.Verdict == convert.Refused })
	return r.report(bundle)
}

func (r *run) newSet(conversion func(*convert.Options)) {
	r.set = apply.NewSet(&apply.Session{Client: r.client, Note: r.Say, Warn: r.warn, Log: r.Log, Spread: r.Spread}, r.setOptions(conversion))
}

func (r *run) setOptions(conversion func(*convert.Options)) apply.Options {
	return apply.Options{
		Set: r.Name, Project: r.Name, Reason: r.Reason, Prune: r.Prune || r.code != nil, Force: r.Force, EnvFiles: r.EnvFiles,
		Register: api.Register{KeepScaled: true}, Build: r.Build, Conversion: conversion, Deploy: &r.asked,
		Stack: r.Stack, Copied: r.awaitTurn != nil, Repository: r.Repository,
	}
}

// findApp reads the app that the directory would update if it is source code, because its start command bears on that.
func (r *run) findApp(ctx context.Context) error {
	dir, err := filepath.Abs(r.Path)
	if name := cmp.Or(r.Name, NameFor(filepath.Base(dir))); err == nil && name != "" {
		r.before, err = r.app(ctx, name)
	}
	if model.CodeOf(err) == model.CodeDenied { // files may be for another namespace, and source code is refused later
		r.before, err = &apps.App{}, nil
	}
	if err != nil || r.before == nil || r.isNew() || r.before.Services[0].Process == "" {
		return err
	}
	job, _, err := r.client.Jobs().Get(ctx, r.before.Services[0].Job, nil)
	r.predatesPlatformFiles = err == nil && job.Meta[metaPlatformFiles] == ""
	return err
}

// ignoresPlatform reports whether the file of another platform is passed over. An app that has worked without its file may have
// left that behind long ago.
func (r *run) ignoresPlatform() (bool, error) {
	switch choice, _ := r.value(envPlatformFile); choice {
	case "":
		if file := platform.Find(confine.DirFS(r.Path)); file != "" && r.predatesPlatformFiles {
			r.say("%s is not read, because the app was released without it. To change that: -e %s=use", file, envPlatformFile)
		}
		return r.predatesPlatformFiles, nil
	case "use", "ignore":
		return choice == "ignore", nil
	default:
		return false, invalid("%s=%.20q: write use or ignore", envPlatformFile, choice)
	}
}

// web returns the settings of that app's web process, which are empty if it has none.
func (r *run) web() apps.Service {
	for _, s := range cmp.Or(r.before, &apps.App{}).Services {
		if r.before.Waiting || s.Job == r.before.Name {
			return s
		}
	}
	return apps.Service{}
}

// start returns the start command that is a setting, or becomes one.
func (r *run) start() string { return cmp.Or(r.Start, r.web().Start) }

// checkSeveralApps refuses the top of a repository whose source code is in its directories, unless it has files to apply.
func (r *run) checkSeveralApps() error {
	dir := confine.DirFS(r.Path)
	for _, pattern := range []string{"[^.]*", "[^.]*/[^.]*", "[^.]*/*/[^.]*"} {
		names, _ := fs.Glob(dir, pattern) // the patterns are valid
		for _, name := range seq.Select(names, appliedName().MatchString) {
			text := peek(filepath.Join(r.Path, name))
			// Render's file has services too.
			if path.Base(name) != "render.yaml" && convert.Recognize(text) != "" || apply.IsJobFile(text) {
				return nil
			}
		}
	}
	dirs := slices.Compact(slices.Sorted(slices.Values(seq.Map(detect.Manifests(dir), path.Dir))))
	if len(dirs) == 0 || dirs[0] == "." {
		return nil
	}
	return invalid("the source code here is in %s. Deploy each app from its directory, as in steppe deploy %s, or from git with -dir",
		strings.Join(seq.Abridge(dirs, 10), ", "), filepath.Join(r.Path, dirs[0]))
}

// findCode sets r.code if the directory is source code. A Compose file beside code is usually for development unless it builds that.
func (r *run) findCode(ctx context.Context) error {
	info, err := confine.Stat(r.Path)
	if err != nil {
		return invalid("%w: give a directory, a repository, or the URL of a Compose file that ends in .yaml or .yml", err)
	}
	if err := r.inherit(ctx, apps.EnvBuildCommand, apps.EnvBuildOutput, apps.EnvBuilder, envPlatformFile); err != nil {
		return err
	}
	choices := remote.Choices{File: r.Dockerfile, Top: r.Top}
	choices.Start = r.start()
	choices.Build, _ = r.value(apps.EnvBuildCommand)
	choices.Output, _ = r.value(apps.EnvBuildOutput)
	choices.Builder, _ = r.value(apps.EnvBuilder)
	if choices.IgnorePlatform, err = r.ignoresPlatform(); err != nil {
		return err
	}
	code, err := remote.OpenApp(r.Path, choices)
	files := apply.ComposeFiles(r.Path)
	unknown := errors.Is(err, detect.ErrUnknown)
	if unknown && len(files) == 0 && r.Build.Input.Target == "" {
		if err := r.checkSeveralApps(); err != nil {
			return err
		}
	}
	switch {
	case r.Dockerfile != "" || r.Build.Input.Target != "" || choices.Builder != "" && choices.Builder != remote.NoBuilder:
	case !info.IsDir():
		return nil
	case len(files) > 0 && err == nil && r.isForPlatform(ctx, code, files[0]):
		r.say("%s is taken to be for development, because the project also says how to run on a platform. To run it instead: steppe deploy %[1]s", files[0])
	case slices.ContainsFunc(files, hasBuilds), unknown && hasFiles(r.Path):
		return r.checkNoCode()
	case len(files) == 0:
	case err != nil:
		return invalid("%w. To run %s, which builds nothing: steppe deploy %[2]s", err, files[0])
	case code.File == "" && code.Site != nil && code.App.Kind == detect.StaticSite: // the Compose file is likely to mount it
		if err := r.checkNoCode(); err != nil {
			return err
		}
		return r.checkMountedSite(ctx, code.Site)
	default:
		r.say("%s builds nothing, so it is not used. To run it instead: steppe deploy %[1]s", files[0])
	}
	r.code = code
	return err
}

// isForPlatform reports whether a Procfile or another platform's file goes before a Compose file that builds. An app that runs from
// that file stays with it.
func (r *run) isForPlatform(ctx context.Context, code *remote.Project, composeFile string) bool {
	if code.App.Platform.File == "" && code.App.Processes[web] == "" && code.Buildpacks == nil || !hasBuilds(composeFile) {
		return false
	}
	fromFiles := func(app *apps.App) bool {
		return app != nil && !app.Waiting && len(app.Services) > 0 && app.Services[0].Process == ""
	}
	absolute, _ := filepath.Abs(composeFile) // it has been found
	name := loader.NormalizeProjectName(filepath.Base(filepath.Dir(absolute)))
	if m := projectName().FindSubmatch(peek(composeFile)); m != nil {
		name = string(m[1])
	}
	if r.Name == "" {
		if app, err := r.app(ctx, name); err != nil || fromFiles(app) {
			return false
		}
	}
	return !fromFiles(r.before)
}

func hasBuilds(composeFile string) bool { return mayBuild().Match(peek(composeFile)) }

// peek reads a file to tell what it is. It ignores a failure, which apply reports.
func peek(file string) []byte {
	text, _ := apply.ReadSource(nil, file, convert.MaxSourceBytes)
	return text
}

// hasFiles reports whether a directory has anything that apply would read.
func hasFiles(dir string) (found bool) {
	_ = fs.WalkDir(confine.DirFS(dir), ".", func(name string, _ fs.DirEntry, _ error) error {
		found = slices.Contains([]string{".hcl", ".nomad", ".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(name)))
		if found {
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// chooseName names the app after a directory or a file, unless it has a name.
func (r *run) chooseName(after string) error {
	r.Name = cmp.Or(r.Name, NameFor(after))
	if r.Name == "" || r.Name != NameFor(r.Name) {
		return invalid("%.60q cannot name an app: give a -name of up to %d lower-case letters, digits and single hyphens", cmp.Or(r.Name, after), apps.MaxName)
	}
	return nil
}

func (r *run) readURL(ctx context.Context) (*apply.Bundle, error) {
	address, err := url.Parse(r.Path)
	if err != nil || r.Dockerfile != "" {
		return nil, invalid("write a URL such as https://example.com/shop.yaml, and no -f")
	}
	dir, file := path.Split(address.Path)
	name := strings.TrimSuffix(file, path.Ext(file))
	if strings.HasPrefix(strings.TrimPrefix(name, "docker-"), "compose") && r.Name == "" { // its directory is often main or docker
		return nil, invalid("many apps have a file %s: name this one, as in -name %s", file, cmp.Or(NameFor(path.Base(dir)), "shop"))
	}
	if err := r.chooseName(name); err != nil {
		return nil, err
	}
	text, err := download(ctx, r.Path)
	if err != nil {
		return nil, invalid("%s%s: %w", address.Host, address.Path, err)
	}
	r.newSet(func(o *convert.Options) {
		o.Env, o.EnvFiles, o.Standalone = nil, []string{os.DevNull}, true
		r.offerValues(ctx, o)
	})
	return r.set.ReadCompose(ctx, convert.Source{Name: file, Data: text})
}

// download fetches a Compose file. Its errors leave out the URL, which may have a token.
func download(ctx context.Context, address string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	response, err := (&http.Client{Timeout: downloadTimeout}).Do(request)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, convert.MaxSourceBytes+1))
	switch {
	case response.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("the server answers %s", response.Status)
	case len(text) > convert.MaxSourceBytes:
		return nil, fmt.Errorf("it is larger than %d MiB", convert.MaxSourceBytes>>20)
	case bytes.HasPrefix(bytes.TrimSpace(text), []byte("<")):
		return nil, errors.New("it is a web page: use the address of the raw file")
	case err == nil && convert.Recognize(text) != convert.Compose:
		return nil, errors.New("it is no Compose file: download it, and use steppe apply")
	}
	if err != nil {
		return nil, err
	}
	return textfile.Decode("the file", text)
}
