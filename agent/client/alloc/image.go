package alloc

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// progressPause is the interval of progress events during an image pull. A pull that is faster than progressFirst
// gets none.
const (
	progressPause = 2 * time.Second
	progressFirst = 500 * time.Millisecond
)

// imagePull pulls a task's image before the task starts. It implements preparer, and does nothing for drivers without images.
type imagePull struct{ noSteps }

// Install implements preparer. All instances of a job version run the same digest, even if the tag
// moves meanwhile.
func (imagePull) Install(ctx context.Context, p *startPlan) error {
	images, ok := p.driver.Driver.(plugins.ImageKeeper)
	trust := (*plugins.ImageTrust)(p.r.Assigned().Trust)
	if !ok || !p.driver.Caps.Images {
		if trust != nil && p.driver.Caps.FSIsolation == plugins.FSImage {
			return p.unchecked()
		}
		return nil
	}
	began := time.Now()
	next := began.Add(progressFirst)
	told := false
	report := func(g plugins.ImageProgress) {
		if now := time.Now(); !now.Before(next) {
			next = now.Add(progressPause)
			told = true
			p.note(task.PullEvent(now, g.Ref, pullProgress(g)))
		}
	}
	image, err := p.obtain(ctx, images, plugins.ImagePull{Task: p.config, Digest: p.r.deps.digestOf(p.assigned, p.task.Name), Trust: trust}, report)
	if err != nil {
		return err
	}
	if trust != nil && !image.Trusted {
		return p.unchecked()
	}
	p.config.ImageDigest, p.imageHealth, p.imageVolumes = image.Digest, image.Health, image.Volumes
	p.r.setDigest(p.task.Name, image.Digest)
	if told {
		words := fmt.Sprintf("%s in %v", humanize.IBytes(uint64(image.Size)), time.Since(began).Round(100*time.Millisecond))
		p.note(task.PullEvent(time.Now(), firstOf(image.Names, image.Digest), words))
	}
	return nil
}

// unchecked is the error for a driver that has ignored the namespace's demand for signatures.
func (p *startPlan) unchecked() error {
	return fmt.Errorf("namespace %q runs only signed images, and this node's driver %q does not check signatures", p.assigned.alloc.Namespace, p.task.Driver)
}

// loginTimeout bounds asking the servers for a registry login.
const loginTimeout = 3 * time.Second

// obtain finds an image on the node, or else gets it from the cluster or from its registry.
func (p *startPlan) obtain(ctx context.Context, images plugins.ImageKeeper, want plugins.ImagePull,
	report func(plugins.ImageProgress)) (*plugins.Image, error) {
	want.NamespaceIndex = p.r.Assigned().NamespaceIndex
	if settings.Values(want.Task.Msgpack)["force_pull"] == true { // its registry is asked each time, and for a pushed image that is FetchImage
		want.Digest = ""
	}
	offer := want
	offer.AskLogin = p.r.deps.RegistryLogin != nil
	image, err := images.PullImage(ctx, &offer, report)
	name := ""
	if err == nil {
		if !offer.AskLogin || image.Digest != "" || len(image.Names) != 1 {
			return image, nil
		}
		name = image.Names[0]
	}
	var loaded string
	var unavailable error
	if fetch := p.r.deps.FetchImage; fetch != nil {
		loaded, unavailable = fetch(ctx, &msg.ImageFetchRequest{AllocID: p.assigned.alloc.ID, Task: p.task.Name, Name: cmp.Or(want.Digest, name)}, report)
	}
	want.Digest = cmp.Or(loaded, want.Digest)
	switch {
	case loaded != "" && unavailable == nil:
		return images.PullImage(ctx, &want, report)
	case model.CodeOf(unavailable) == model.CodeConflict: // it is for another architecture, or no image at all
		return nil, unavailable
	case loaded != "" && strings.HasPrefix(name, "localhost/"): // localhost/ images are not in any registry
		return nil, plugins.Recoverable(unavailable)
	case model.CodeOf(unavailable) == model.CodeInvalid: // the cluster is its registry, and it may yet be pushed
		return nil, plugins.Recoverable(unavailable)
	case name != "":
		image, err = p.pullWithLogin(ctx, images, want, name, report)
	}
	switch {
	case err == nil || unavailable == nil:
	case loaded != "":
		err = plugins.Recoverable(unavailable)
	case name != "" && model.CodeOf(unavailable) != model.CodeNotFound && !plugins.IsRecoverable(err):
		err = plugins.Recoverable(fmt.Errorf("%w; the servers did not say whether the cluster holds it: %v", err, unavailable))
	}
	return image, err
}

// pullWithLogin pulls the named image from its registry, using the cluster's registry credentials if there are any.
func (p *startPlan) pullWithLogin(ctx context.Context, images plugins.ImageKeeper, want plugins.ImagePull, name string,
	report func(plugins.ImageProgress),
) (*plugins.Image, error) {
	soon, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	node := p.r.deps.Node()
	login, unknown := p.r.deps.RegistryLogin(soon, &msg.RegistryLoginRequest{
		NodeProof: msg.NodeProof{NodeID: node.ID, SecretID: node.SecretID}, AllocID: p.assigned.alloc.ID, Task: p.task.Name, Image: name,
	})
	if unknown == nil {
		want.Username, want.Password = login.Username, login.Password
	}
	image, err := images.PullImage(ctx, &want, report)
	if err != nil && unknown != nil {
		err = plugins.Recoverable(fmt.Errorf("%w; the servers did not say whether there is a registry login: %v", err, unknown))
	}
	return image, err
}

func firstOf(list []string, otherwise string) string {
	if len(list) > 0 {
		return list[0]
	}
	return otherwise
}

// pullProgress formats the progress of an image pull.
func pullProgress(g plugins.ImageProgress) string {
	if g.Total <= 0 {
		return humanize.IBytes(uint64(max(0, g.Done)))
	}
	return fmt.Sprintf("%s of %s", humanize.IBytes(uint64(max(0, g.Done))), humanize.IBytes(uint64(g.Total)))
}

// setDigest remembers which image a task runs, for other instances of its version.
func (r *Runner) setDigest(task, digest string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	seq.Put(&r.digests, task, digest)
}

func (r *Runner) digest(task string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.digests[task]
}

// digestOf returns the image digest that a task must use because the same job version already runs it, on this
// node or elsewhere. It is "" if no instance does.
func (s *Set) digestOf(b build, task string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.runners[b.alloc.ID]; r != nil && r.Assigned().Images[task] != "" {
		return r.Assigned().Images[task]
	}
	for _, r := range s.runners {
		if a := r.Assigned(); sameVersion(a.Job, b.job) && a.Alloc.TaskGroup == b.alloc.TaskGroup {
			if digest := r.digest(task); digest != "" {
				return digest
			}
		}
	}
	return ""
}

// sameVersion does not rely on a version's number, which is given again after a purge or the restore of a snapshot, while the node
// still has the earlier allocations.
func sameVersion(a, b *model.Job) bool {
	return a.ID == b.ID && a.Namespace == b.Namespace && a.Version == b.Version && a.JobModifyIndex == b.JobModifyIndex
}
