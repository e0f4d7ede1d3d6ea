package apply

import (
	"cmp"
	"context"
	"runtime/debug"
	"slices"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
)

// read reads files and directories, converting any Compose and Kubernetes files.
func (s *Set) read(ctx context.Context, paths []string, composed ...convert.Source) (*Bundle, error) {
	options := s.begin(ctx)
	if composed != nil {
		s.bundle.Sources[convert.Compose], s.isMadeUp = composed, true
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // parsing YAML and HCL makes mostly garbage
	if err := s.readPaths(ctx, paths, options); err != nil {
		return nil, s.o.maskedError(err)
	}
	notes := s.bundle.Notes
	for i := range notes {
		notes[i].Text = s.o.masked(notes[i].Text)
	}
	slices.SortStableFunc(notes, func(x, y convert.Note) int { return cmp.Or(cmp.Compare(x.File, y.File), cmp.Compare(x.Line, y.Line)) })
	return s.bundle, s.bundle.order()
}

// begin gives the set an empty bundle, and returns the options with which its files are converted.
func (s *Set) begin(ctx context.Context) convert.Options {
	o, own := s.o, s.options
	if s.survey.network == nil {
		s.survey.network = newNetworkIndex(ctx, o)
	}
	b := &Bundle{
		Sources: map[convert.Format][]convert.Source{}, o: o, isCode: own.Deploy != nil, isDryRun: own.DryRun, isConversion: own.converts,
		images: s.survey.imagesFor(ctx, o, !own.DryRun), network: s.survey.network, storage: &storageIndex{ctx: ctx, o: o},
	}
	s.bundle = b
	if s.parent != nil {
		b.whole = s.parent.bundle
	}
	options := convert.Options{
		Namespace: namespaceOf(o), Exposed: b.images.Ports, ExposedTCP: b.images.TCPPorts, Volumes: b.images.volumes, Network: b.network.state,
		Env: confine.Environ(), EnvFiles: own.EnvFiles, Profiles: own.Profiles, Project: own.Project, Stack: own.Stack,
		Copied: own.Copied || own.upload != nil,
	}
	if own.upload != nil { // use the upload's values instead of this process's environment
		options.Env = own.Files.Vars
	}
	b.storage.offer(&options)
	if !own.converts {
		options.Build = func(b convert.Build) (convert.Built, error) { return s.buildService(ctx, b) }
		options.Open = s.opener(ctx)
	}
	if own.Conversion != nil {
		own.Conversion(&options)
	}
	return options
}

func (s *Set) readPaths(ctx context.Context, paths []string, options convert.Options) error {
	b, files := s.bundle, s.options.Files
	files.Strict = false // a -var may apply to only some of the files
	for _, path := range paths {
		info, err := confine.Stat(path)
		if err == nil && info.IsDir() {
			err = b.addDir(s.o, &files, path, &options)
		} else {
			err = b.add(s.o, &files, path, true)
		}
		if err != nil {
			return err
		}
	}
	if err := s.adoptSet(); err != nil {
		return err
	}
	if err := b.addFoldersOfSet(&files); err != nil {
		return err
	}
	if err := b.checkOneProject(); err != nil {
		return err
	}
	isRenamed, err := s.takeSet()
	if err != nil {
		return err
	}
	if isRenamed || s.options.watch != nil {
		s.readList(ctx)
	}
	s.hideUnreviewed()
	if err := s.convertAll(ctx, options); err != nil {
		return err
	}
	for _, dir := range b.projectDirs {
		if err := s.checkAppBlock(b.appsIn(dir), "give its -namespace"); err != nil {
			return err
		}
	}
	if err := s.readFolders(ctx); err != nil {
		return err
	}
	return s.checkEmpty(paths)
}

// convertAll turns the bundle's Compose and Kubernetes files into jobs.
func (s *Set) convertAll(ctx context.Context, options convert.Options) error {
	b := s.bundle
	if err := b.convert(ctx, convert.Compose, s.project, options); err != nil { // Compose first, because the set is named after the project
		return err
	}
	if err := b.convert(ctx, convert.Kubernetes, s.manifests, options); err != nil {
		return err
	}
	if err := b.storage.failure(!s.options.converts); err != nil {
		return err
	}
	return b.parse(s.o)
}
