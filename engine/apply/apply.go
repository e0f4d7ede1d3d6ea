// Package apply brings a cluster in line with files. It is the engine of steppe apply and of uploads, and package workload
// is the part that the Kubernetes API shares.
//
// Contract and invariants:
//
//   - It knows no terminal. Messages go to a Session, and the caller shows the plan and asks any questions.
//   - It reaches the cluster only through the HTTP API, with the rights of the files' author.
//   - It opens any path that a file names, so an agent runs it only in the process of package upload.
//   - Read and Plan write nothing. The plan's writes are an api.ObjectsWrite, which the leader admits and commits as a whole.
//   - Blocks of the table of kinds are planned by the leader, and those writes are then one part of an api.Change.
//   - The leader opens the sealed values of Compose and Kubernetes files for it. No step, message or error shows one.
//
// Example:
//
//	set := apply.NewSet(&apply.Session{Client: client}, apply.Options{Prune: true})
//	bundle, err := set.Read(ctx, []string{"shop"})
//	steps, err := set.Plan(ctx)
//	err = set.CarryOut(ctx)
package apply

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/build/remote"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Options say how files are read and applied.
type Options struct {
	// Set is the name under which the applied objects are tracked as a group, for pruning. It defaults to the name of the
	// Compose project or of the directory.
	Set                  string
	Prune, DryRun, Force bool
	// Reset drops the settings of apps without a block. Forecast adds to the plan what follows from it.
	Reset, Forecast bool
	// Digest, if set, is the one that the plan must have.
	Digest string
	Files  FileOptions
	// Profiles, EnvFiles and Project are for Compose files.
	Profiles, EnvFiles []string
	Project            string
	// Stack and Copied are those of convert.Options.
	Stack  *bool
	Copied bool
	// Register holds the registration options, which say which settings of running jobs to preserve.
	Register api.Register
	// Repository is the git repository of source code, with the code's directory in it, if that is known.
	Repository string
	// Reason describes the release.
	Reason string
	// Deploy is set by steppe deploy, which completes it before Plan.
	Deploy *apps.Deploy
	// Build has options for all builds.
	Build remote.Options
	// Conversion, if set, changes the options with which files are converted.
	Conversion func(*convert.Options)

	file     string      // the first path, unless that is a directory
	compares bool        // only ask whether the files describe the cluster, so that what has failed is no difference
	converts bool        // only convert the files, ignoring objects already in the cluster
	setGiven bool        // the user specified Set explicitly
	whole    bool        // the paths name all files of the set
	upload   *api.Upload // set if the files came over HTTP
	watch    *upload.Watch
}

// NewSet returns a Set, which plans and carries out one apply of a group of files.
func NewSet(o *Session, options Options) *Set {
	return &Set{
		options: &options, o: o, bundle: &Bundle{}, wanted: map[string]string{}, decided: map[string]decision{}, objects: newObjectIndex(o),
		clusterWide: map[string]bool{}, survey: &survey{},
	}
}

// ConvertFiles reads files and directories without regard to what has been applied before.
func ConvertFiles(ctx context.Context, o *Session, options Options, paths []string) (*Bundle, error) {
	options.converts, options.DryRun = true, true
	return NewSet(o, options).read(ctx, paths)
}

// Read reads the set's files and directories. The caller decides from the bundle's report whether to go on.
func (s *Set) Read(ctx context.Context, paths []string) (*Bundle, error) {
	if err := s.options.nameSet(paths[0]); err != nil {
		return nil, err
	}
	s.readList(ctx)
	return s.read(ctx, paths)
}

// ReadCompose is like Read for a Compose file that is in memory. The options must name the set.
func (s *Set) ReadCompose(ctx context.Context, file convert.Source) (*Bundle, error) {
	s.options.whole, s.options.setGiven = true, true
	return s.read(ctx, nil, file)
}

// Plan computes the steps that would make the cluster match the files, and has the servers validate them. It changes nothing.
func (s *Set) Plan(ctx context.Context) ([]*Step, error) {
	steps, err := s.plan(ctx)
	s.hideSecrets(steps)
	return steps, s.o.maskedError(err)
}

func (s *Set) plan(ctx context.Context) ([]*Step, error) {
	if s.hasOwnSteps() {
		if err := s.planOwn(ctx); err != nil {
			return nil, err
		}
		s.isLarge = s.needsStaging()
	}
	if err := s.planFolders(ctx); err != nil {
		return nil, err
	}
	if s.isDeclared() {
		if err := s.planDeclared(ctx); err != nil {
			return nil, err
		}
	}
	if err := s.checkPrune(); err != nil {
		return nil, err
	}
	if !s.isDeclared() {
		if err := s.check(ctx); err != nil {
			return nil, err
		}
		if err := s.addDifferences(ctx); err != nil {
			return nil, err
		}
	}
	s.shown = seq.Select(s.allSteps(), func(st *Step) bool { return !st.hidden })
	for _, st := range s.shown {
		st.OfMany = st.Declared || s.bundle.set != nil
	}
	s.digest = s.computeDigest()
	if s.options.Digest != "" && s.options.Digest != s.digest {
		return nil, model.Errorf(model.CodeConflict, "the files, the options or the cluster are not as they were in the plan: plan again. %s", NothingChanged)
	}
	return s.shown, nil
}

// planOwn adds the steps for all but the blocks.
func (s *Set) planOwn(ctx context.Context) error {
	if _, err := s.objects.list(ctx, namespaceOf(s.o)); unlessAbsent(err) != nil {
		return err
	}
	if err := s.checkOwner(ctx); err != nil {
		return err
	}
	if err := s.compare(ctx, s.bundle); err != nil {
		return err
	}
	s.dropRefused(ctx)
	return s.addDeploy()
}

// Name returns the set's name, which is settled once its files are read.
func (s *Set) Name() string { return s.options.Set }

// prunesAll reports whether -prune also removes the jobs of the set that may belong to another Compose project.
func (a *Options) prunesAll() bool { return a.Prune && a.Force }

var notInSetName = lazy.Regexp(`[^a-zA-Z0-9_-]`)

// maxSetName is short enough for a set's name to fit in a variable's path.
const maxSetName = 100

// NothingChanged is appended to the error message of an apply that failed before its first write.
const NothingChanged = "Nothing was changed."

func setOfDir(dir string) string {
	return notInSetName().ReplaceAllStringFunc(filepath.Base(dir), func(c string) string { return fmt.Sprintf("_%x", []rune(c)[0]) })
}

// nameSet names the set after the directory of path, unless -set was given.
func (a *Options) nameSet(path string) error {
	a.whole, a.setGiven = true, a.Set != ""
	if info, err := os.Stat(path); err == nil && !info.IsDir() {
		a.file = filepath.Clean(path)
	}
	if !a.setGiven {
		dir, err := filepath.Abs(path)
		if err != nil {
			return err
		}
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			dir = filepath.Dir(dir)
			a.whole = false
			if a.Prune {
				return model.Errorf(model.CodeInvalid, "-prune needs a directory, or -set: otherwise it would remove the jobs of the other files next to %s",
					path)
			}
		}
		a.Set = setOfDir(dir)
	}
	return checkSetName(a.Set)
}

func checkSetName(name string) error {
	if notInSetName().MatchString(name) || len(name) > maxSetName {
		return model.Errorf(model.CodeInvalid, "%q cannot name a set: give -set up to %d letters, digits, - and _", name, maxSetName)
	}
	return nil
}
