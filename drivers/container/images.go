package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// loader is a store that can import image archives.
type loader interface {
	Load(ctx context.Context, archive io.Reader) ([]*image.Image, error)
	LoadOwn(ctx context.Context, archive io.Reader, ref string, t image.Tenant) (*image.Image, error)
}

var errNoLoader = errors.New("this image store cannot load archives")

func tenantOf(c *plugins.TaskConfig) *image.Tenant {
	return &image.Tenant{Namespace: cmp.Or(c.Namespace, "default")}
}

// RecoverTask implements plugins.TaskRunner. If the task was started before image access was restricted by namespace, its
// namespace is granted access to the image that it runs.
func (d *Driver) RecoverTask(ctx context.Context, h *plugins.TaskHandle) error {
	if err := d.Set.RecoverTask(ctx, h); err != nil {
		return err
	}
	_, images, _ := d.settings()
	s, ok := images.(*image.Store)
	if c := h.Config; ok && !c.Confined && c.ImageDigest != "" {
		if err := s.Keep(c.ImageDigest, tenantOf(c).Namespace); err != nil {
			slog.Warn("the next version of a job will have to ask the registry for its image", "job", c.JobID, "error", err)
		}
	}
	return nil
}

// PullImage implements plugins.ImageKeeper.
func (d *Driver) PullImage(ctx context.Context, p *plugins.ImagePull, report func(plugins.ImageProgress)) (*plugins.Image, error) {
	_, images, err := d.settings()
	if err != nil {
		return nil, err
	}
	r := image.Request{Ref: p.Ref, Digest: p.Digest, Trust: p.Trust}
	t := &taskConfig{}
	if p.Task != nil {
		if t, err = parseTask(p.Task.Msgpack); err != nil {
			return nil, err
		}
		if t.builder || t.deployer || t.pause { // none of them runs an image
			return &plugins.Image{Trusted: true}, nil
		}
		r.Ref, r.BlobDir = t.image, t.pull.blobDir
		r.Tenant, r.Job = tenantOf(p.Task), p.Task.JobID
		r.Tenant.Index = p.NamespaceIndex
		if t.pull.archive != "" && p.Trust != nil {
			return nil, fmt.Errorf("load: %w", image.ErrArchive)
		}
		if t.pull.archive != "" {
			return d.loadOwn(ctx, p.Task, t, images)
		}
		if t.pull.username != "" || t.pull.password != "" {
			r.Auth = &image.Auth{Username: t.pull.username, Password: t.pull.password}
		}
	}
	img, err := d.obtain(ctx, p, t, r, report)
	if err == nil && t.userns && p.Task.User == "" && img.Digest != "" {
		err = checkImageUser(images, img.Digest)
	}
	return img, err
}

// obtain finds or pulls the image of a request, by the rules for tags that may move.
func (d *Driver) obtain(ctx context.Context, p *plugins.ImagePull, t *taskConfig, r image.Request, report func(plugins.ImageProgress)) (*plugins.Image, error) {
	conf, images, err := d.settings()
	if err != nil {
		return nil, err
	}
	name, err := image.ParseName(r.Ref)
	if err != nil {
		return nil, err
	}
	here, findErr := images.Find(r.Ref)
	if findErr == nil && (!here.Serves(r.Tenant) || !image.Supply(conf.dataDir, here.Digest, r.BlobDir, r.Tenant)) {
		findErr = image.ErrNotFound
	}
	// A pull by an operator, or of the tag "latest", checks the registry for a newer image. A "latest" that was
	// loaded from an archive is not checked. Where signatures count, every tag is checked, so that all nodes judge the same image.
	moves := name.Digest == "" && (name.Tag == "latest" || r.Trust != nil) && r.Digest == "" && (findErr != nil || !here.Loaded)
	r.Fresh = r.Digest == "" && (t.pull.force || moves || p.Task == nil)
	r.Local = p.AskLogin && (r.Auth == nil || t.pull.softFail)
	if p.Username != "" {
		r.Login = &image.Auth{Username: p.Username, Password: p.Password}
	}
	img, err := pull(ctx, conf, t, images, r, report)
	if errors.Is(err, image.ErrRemote) {
		return &plugins.Image{Names: []string{name.String()}}, nil
	}
	if err != nil && r.Auth != nil && t.pull.softFail && ctx.Err() == nil && !image.Untrusted(err) {
		r.Auth = nil
		img, err = pull(ctx, conf, t, images, r, report)
	}
	spare := !image.Untrusted(err) && (moves && !t.pull.force || r.Fresh && image.RateLimited(err))
	if err != nil && spare && findErr == nil && here.Meets(name, r.Trust) && p.Task != nil && ctx.Err() == nil {
		d.Emit(p.Task, fmt.Sprintf("Using the node's copy of %s, because its registry did not say what is current: %v", r.Ref, err))
		img = here
		err = nil
	}
	if err != nil && r.Digest != "" && findErr == nil && here.Digest != r.Digest && !image.Untrusted(err) {
		err = fmt.Errorf("%w. This version of the job runs %.19s, and the node's %s is another image: load the earlier one, or give the job a new tag",
			err, r.Digest, r.Ref)
	}
	if err == nil && r.BlobDir != "" {
		err = d.lendBase(images, img, p.Task, r.BlobDir)
	}
	if err != nil {
		return nil, err
	}
	out := public(img)
	out.Trusted = r.Trust != nil && img.Meets(name, r.Trust)
	return out, nil
}

// pull pulls an image, subject to the overall timeout and the inactivity timeout.
func pull(ctx context.Context, conf config, t *taskConfig, images store, r image.Request, report func(plugins.ImageProgress)) (*image.Image, error) {
	if limit := cmp.Or(max(t.pull.timeout, 0), conf.pullTimeout); limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, limit, fmt.Errorf("%s was not pulled within image_pull_timeout = %v", r.Ref, limit))
		defer cancel()
	}
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	idle := func() {}
	if limit := conf.activityTimeout; limit > 0 {
		timer := time.AfterFunc(limit, func() {
			giveUp(fmt.Errorf("%s: nothing has arrived for pull_activity_timeout = %v", r.Ref, limit))
		})
		defer timer.Stop()
		idle = func() { timer.Reset(limit) }
	}
	img, err := images.Pull(ctx, r, func(p image.Progress) {
		idle()
		if report != nil {
			report(plugins.ImageProgress{Ref: r.Ref, Done: p.Done, Total: p.Total})
		}
	})
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return img, err
}

// loadOwn imports the image from an archive in the task's directory. Only that task can use the image.
func (d *Driver) loadOwn(ctx context.Context, c *plugins.TaskConfig, t *taskConfig, images store) (*plugins.Image, error) {
	if err := tasks.CheckConfig(c); err != nil {
		return nil, err
	}
	dir, err := os.OpenRoot(tasks.TaskDir(c))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	var f *os.File
	for _, place := range []string{"", "local/"} {
		if f, err = dir.Open(place + t.pull.archive); err == nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("load: %w", err)
	}
	defer f.Close()
	l, ok := images.(loader)
	if !ok {
		return nil, errNoLoader
	}
	img, err := l.LoadOwn(ctx, f, t.image, *tenantOf(c))
	if err != nil {
		return nil, fmt.Errorf("load: %s: %w", t.pull.archive, err)
	}
	return public(img), nil
}

// LoadImage implements plugins.ImageKeeper.
func (d *Driver) LoadImage(ctx context.Context, archive io.Reader) ([]*plugins.Image, error) {
	_, images, err := d.settings()
	if err != nil {
		return nil, err
	}
	l, ok := images.(loader)
	if !ok {
		return nil, errNoLoader
	}
	loaded, err := l.Load(ctx, archive)
	return seq.Map(loaded, public), err
}

// Images implements plugins.ImageKeeper.
func (d *Driver) Images(context.Context) ([]*plugins.Image, error) {
	_, images, err := d.settings()
	if err != nil {
		return nil, err
	}
	all, err := images.List()
	return seq.Map(all, public), err
}

// PruneImages implements plugins.ImageKeeper.
func (d *Driver) PruneImages(_ context.Context, p *plugins.ImagePrune) (*plugins.ImagePruned, error) {
	_, images, err := d.settings()
	if err != nil {
		return nil, err
	}
	removed, freed, err := images.Prune(p.Names, p.UnusedFor)
	return &plugins.ImagePruned{Images: seq.Map(removed, public), Freed: freed}, err
}

func public(i *image.Image) *plugins.Image {
	return &plugins.Image{
		Digest: i.Digest, Names: i.Names, Size: i.Size, Created: i.Created, LastUsed: i.LastUsed, Tasks: i.Users,
		Ports: i.Config.ExposedPorts, Volumes: i.Config.Volumes, VolumesKnown: true, Private: i.Private(), Health: i.Config.Health,
	}
}
