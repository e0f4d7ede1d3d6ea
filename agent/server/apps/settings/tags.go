package settings

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// tagPatience limits the wait for registries, which includes the pull of an image that is new.
	tagPatience  = 40 * time.Second
	parallelTags = 4
)

// tag is the name of an image that may have come to mean another.
type tag struct {
	name string
	// job is a stored job that runs it, or nil.
	job    *model.Job
	digest string
	err    error
}

// lookUpTags has the release run what the tags of some services' images mean now.
func (d *draft) lookUpTags(ctx context.Context, units []apps.Unit) {
	if d.skipsPulls() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tagPatience)
	defer cancel()
	tags := d.tagsOf(units)
	var lookups errgroup.Group
	lookups.SetLimit(parallelTags)
	for _, t := range tags {
		lookups.Go(func() error {
			t.digest, t.err = d.lookUp(ctx, t)
			return nil
		})
	}
	_ = lookups.Wait() // each tag has its own error
	d.intent.Digests = map[string]string{}
	for _, t := range tags {
		if t.err != nil {
			d.warn("%s could not be looked up, so a newer image of that name may not be used: %v", t.name, t.err)
		}
		if t.digest != "" {
			d.intent.Digests[t.name] = t.digest
		}
	}
	for _, job := range d.app.Jobs {
		moved := releases.MovedTags(d.snap, d.snap.Job(d.namespace, job.ID), d.intent.Digests)
		if len(moved) > 0 && job.Type == model.JobTypeService {
			d.intent.Commands[job.ID] = apps.ReleaseCommand(job)
		}
	}
}

func (d *draft) tagsOf(units []apps.Unit) (tags []*tag) {
	for _, u := range units {
		name := images.Written(u.Job, u.Group, u.Task)
		pulled := images.Ref(u.Job, u.Group, u.Task) != "" || u.Task.Config["force_pull"] == true
		mayMove := imageName().MatchString(name) && !isPinned(name)
		if !pulled || !mayMove || verdict.IsDatabase(u.Job) {
			continue
		}
		i := slices.IndexFunc(tags, func(t *tag) bool { return t.name == name })
		if i < 0 {
			i, tags = len(tags), append(tags, &tag{name: name})
		}
		if now := d.snap.Job(d.namespace, u.Job.ID); now != nil && releases.Digests(d.snap, now)[name] != "" {
			tags[i].job = now
		}
	}
	return tags
}

// lookUp returns the digest of a tag, or "" if a new instance finds the right image by itself.
func (d *draft) lookUp(ctx context.Context, t *tag) (string, error) {
	ref := images.Canonical(t.name)
	if loaded := images.Resolve(d.snap.Images(), ref, images.NextJob(d.namespace), ""); loaded != nil {
		if t.job == nil || images.Resolve(d.snap.Images(), ref, t.job, "") == loaded {
			return "", nil
		}
		return loaded.Digest, nil
	}
	ask := &msg.ImageInspectRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, Ref: t.name}
	if t.job == nil { // only a node's earlier copy could be stale
		if out, err := msg.ImageInspect.Call(ctx, d.Caller, ask); err != nil || len(out.Images) == 0 {
			return "", nil
		}
	}
	ask.Pull, ask.Fresh = true, true
	out, err := msg.ImageInspect.Call(ctx, d.Caller, ask)
	switch {
	case err != nil:
		return "", err
	case len(out.Images) == 0:
		return "", errors.New("no node could ask its registry")
	}
	return out.Images[0].Digest, nil
}

func (d *draft) skipsPulls() bool { return d.SkipsPulls != nil && d.SkipsPulls(d.namespace) }
