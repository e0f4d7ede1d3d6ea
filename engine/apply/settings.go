package apply

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// kindDeploy is the kind of a step that writes nothing itself. It has the leader look at an app whose files are unchanged, because
// its settings or the tags of its images may be new.
const kindDeploy = "deploy"

// FollowsTags reports whether a moved tag makes a release, even if the files are unchanged.
func (s *Set) FollowsTags() bool {
	return slices.ContainsFunc(s.bundle.jobs, func(l *JobFile) bool { return l.followsTags })
}

func (s *Set) addDeploy() error {
	deploy := s.options.Deploy
	switch {
	case deploy == nil && !s.FollowsTags():
	case s.intent([]*Step{{kind: kindDeploy}}) != nil:
		s.add(VerbUpdate, kindDeploy, "", s.Name(), &api.ObjectsWrite{}).hidden = true
	case deploy.HasSettings():
		return model.Errorf(model.CodeInvalid, "these files are no app of one namespace and region, so they take no settings")
	}
	return nil
}

// checkOwner keeps files that happen to have an app's name from taking the place of its source code or its repository.
func (s *Set) checkOwner(ctx context.Context) error {
	isProcess := func(l *JobFile) bool { return l.Job.Meta[apps.MetaProcess] != "" }
	if s.options.Force || s.Name() == "" || len(s.bundle.jobs) == 0 || slices.ContainsFunc(s.bundle.jobs, isProcess) {
		return nil
	}
	rename := "-name"
	if s.options.Deploy == nil { // a deploy knows whether it comes from that repository
		rename = "-set"
		if source, _, err := s.o.Client.Git().Get(ctx, s.Name(), nil); err == nil && source.Watch {
			return model.Errorf(model.CodeConflict, "the app %q follows %s: push there, give these files another name with -set, "+
				"or replace it until the next commit with -force", source.App, source.Repository)
		}
	}
	app, _, err := s.o.Client.Apps().Get(ctx, s.Name(), nil)
	switch code := model.CodeOf(err); {
	case err == nil && app.Name == s.Name() && slices.ContainsFunc(app.Services, func(s apps.Service) bool { return s.Process != "" }):
		return model.Errorf(model.CodeConflict, "the app %q comes from source code, and these files have the same name: "+
			"give them another with %s, or replace the app with -force -prune", app.Name, rename)
	case code == model.CodeNotFound || code == model.CodeInvalid || code == model.CodeDenied: // the files may be for other namespaces
		return nil
	}
	return err
}
