package apply

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kinds"
)

// Project is what the stored files of a Compose project describe.
type Project struct {
	// Stale says why they do not describe the cluster. The other fields are then empty.
	Stale string
	// Objects are its jobs and variables.
	Objects []kinds.Key
	// IsNamed is set if the files give the project the name of its app.
	IsNamed bool
}

// Checker tries stored files against one reading of the cluster.
type Checker struct{ root *Set }

// NewChecker returns a Checker.
func NewChecker(client *api.Client) Checker {
	refuseBuilds := func(o *convert.Options) {
		o.Build = func(convert.Build) (convert.Built, error) { return convert.Built{}, errors.New("it builds an image") }
	}
	options := Options{DryRun: true, Register: api.Register{KeepScaled: true}, Conversion: refuseBuilds, compares: true}
	return Checker{NewSet(&Session{Client: client}, options)}
}

// Check says whether applying a project's files in a folder of some name would change nothing. Another team may have written
// them, so they must need nothing outside of that folder.
func (c Checker) Check(ctx context.Context, source kinds.Source, folder string) (Project, error) {
	top, err := os.MkdirTemp("", "steppe-export")
	if err != nil {
		return Project{}, err
	}
	defer os.RemoveAll(top)
	s := c.root.newProject(source.Namespace, source.Name)
	switch err := s.compareStored(ctx, source.Files, filepath.Join(top, folder)); {
	case retry.Transient(err) || ctx.Err() != nil:
		return Project{}, errors.Join(err, ctx.Err())
	case err != nil:
		why := strings.NewReplacer(top+string(filepath.Separator), "", confine.ErrOutside.Error(), "it is outside the project's folder")
		return Project{Stale: why.Replace(s.o.masked(fmt.Sprint(err)))}, nil
	}
	return Project{Objects: s.convertedKeys(), IsNamed: s.place.declared == source.Name && s.place.name == source.Name}, nil
}

func (s *Set) compareStored(ctx context.Context, files []kinds.File, dir string) (err error) {
	for _, f := range files {
		name := filepath.Join(dir, filepath.FromSlash(f.Name))
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(f.Text), 0o644)); err != nil {
			return err
		}
	}
	confine.To(dir, func() { err = s.readProject(ctx, dir) })
	if err != nil {
		return err
	}
	if s.place == nil {
		return errors.New("its Compose file has none of the usual names")
	}
	if refusals := seq.Select(s.bundle.Notes, isRefusal); len(refusals) > 0 {
		return fmt.Errorf("%s: %s", refusals[0].Place, refusals[0].Text)
	}
	if err := s.planOwn(ctx); err != nil {
		return err
	}
	if i := slices.IndexFunc(s.steps, func(st *Step) bool { return !st.hidden && st.Verb != VerbUnchanged }); i >= 0 {
		return fmt.Errorf("its %s is not as they say", s.steps[i].What)
	}
	return nil
}
