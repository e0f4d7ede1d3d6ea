package alloc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// PullAhead pulls the image that an update will need, with the settings that the task's start would use.
func (s *Set) PullAhead(ctx context.Context, r *msg.PullAheadRequest) (*msg.PullAheadResponse, error) {
	b, err := s.buildAhead(r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.deps.Drivers.Use(ctx, b.Task.Driver)
	driver, err := s.deps.Drivers.Get(ctx, b.Task.Driver)
	if err != nil {
		return nil, err
	}
	config, known := imageConfig(b.Task)
	images, pulls := driver.Driver.(plugins.ImageKeeper)
	if !known || !pulls || !driver.Caps.Images {
		return &msg.PullAheadResponse{}, nil
	}
	if r.MapsUsers {
		config["userns"] = true
	}
	b.Caps = driver.Caps
	encoded, err := driver.Schema.Decode(config, hook.NewEnv(b).Vars())
	if err != nil {
		return &msg.PullAheadResponse{Error: fmt.Sprintf("task %q: %v", r.Task, err)}, nil
	}
	want := &plugins.ImagePull{Digest: r.Digest, AskLogin: r.Login == nil, Trust: (*plugins.ImageTrust)(r.Trust), Task: &plugins.TaskConfig{
		ID: b.TaskID, Name: r.Task, AllocID: r.Alloc.ID, Namespace: r.Alloc.Namespace, JobID: r.Job.ID, JobName: r.Job.Name, GroupName: b.Group.Name,
		Msgpack: encoded, User: b.Task.User, Confined: true,
	}}
	want.NamespaceIndex = r.NamespaceIndex
	if r.Login != nil {
		want.Username, want.Password = r.Login.Username, r.Login.Password
	}
	image, err := images.PullImage(ctx, want, func(plugins.ImageProgress) {})
	switch {
	case err != nil:
		temporary := plugins.IsRecoverable(err) || errors.Is(err, plugins.ErrUnavailable) || ctx.Err() != nil
		return &msg.PullAheadResponse{Error: err.Error(), Temporary: temporary && !errtext.UnknownToMirror(err)}, nil
	case want.AskLogin && image.Digest == "" && len(image.Names) == 1:
		return &msg.PullAheadResponse{NeedsLogin: image.Names[0]}, nil
	}
	return &msg.PullAheadResponse{Digest: image.Digest}, nil
}

// buildAhead describes a task that has not been placed yet, so it has no ports, network or volumes.
func (s *Set) buildAhead(r *msg.PullAheadRequest) (*hook.Build, error) {
	if r.Alloc == nil || r.Job.Group(r.Alloc.TaskGroup) == nil {
		return nil, model.Errorf(model.CodeInvalid, "protocol error: a pull without an allocation or its group")
	}
	group := r.Job.Group(r.Alloc.TaskGroup)
	i := slices.IndexFunc(group.Tasks, func(t *model.Task) bool { return t.Name == r.Task })
	if i < 0 {
		return nil, model.Errorf(model.CodeInvalid, "protocol error: group %q has no task %q", group.Name, r.Task)
	}
	dir, err := allocdir.New(s.deps.Base, r.Alloc.ID)
	return &hook.Build{
		TaskID: r.Alloc.ID + "/" + r.Task + "/ahead", Alloc: r.Alloc, Job: r.Job, Group: group, Task: group.Tasks[i],
		Node: s.deps.Node(), Region: s.deps.Region, Dir: dir, HostEnv: s.deps.HostEnv, Attached: &attach.Task{},
	}, err
}

// imageConfig returns a task's config without the interpolated settings, which may refer to values that exist only
// after placement. known is false if the image or its credentials may come from a template.
func imageConfig(t *model.Task) (config map[string]any, known bool) {
	templated := slices.ContainsFunc(t.Templates, func(t *model.Template) bool { return t.Envvars })
	config = maps.Clone(t.Config)
	for name, value := range t.Config {
		switch {
		case !strings.Contains(fmt.Sprint(value), "${"):
		case name != "image" && name != "auth":
			delete(config, name)
		case templated:
			return nil, false
		}
	}
	return config, true
}
