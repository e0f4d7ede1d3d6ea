package imagestore

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

const (
	// inspectTimeout bounds asking nodes for the volumes of their images, for which a user waits.
	inspectTimeout = 3 * time.Second
	// maxDeclared bounds the images whose volumes are remembered.
	maxDeclared = 10_000
)

// declaredVolumes remembers the VOLUME paths of images by digest, which never change.
type declaredVolumes struct {
	mu    sync.Mutex
	paths map[string][]string
}

func (d *declaredVolumes) add(list []*msg.Image) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.paths == nil || len(d.paths) > maxDeclared {
		d.paths = map[string][]string{}
	}
	for _, i := range list {
		if i.VolumesKnown {
			d.paths[i.Digest] = i.Volumes
		}
	}
}

func (s *Store) volumesOf(namespace, digest string) (paths []string, known bool) {
	if img := s.cfg.State.Snapshot().ImageIn(namespace, digest); img != nil {
		return img.Volumes, true
	}
	s.declared.mu.Lock()
	defer s.declared.mu.Unlock()
	paths, known = s.declared.paths[digest]
	return paths, known
}

// inspect asks nodes about the images of allocations that are not known yet.
func (s *Store) inspect(ctx context.Context, allocs []*model.Allocation) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	var g errgroup.Group
	g.SetLimit(nodesAtOnce)
	asked := map[string]bool{}
	for _, a := range allocs {
		for _, t := range a.TaskStates {
			if _, known := s.volumesOf(a.Namespace, t.Image); known || t.Image == "" || asked[a.NodeID] {
				continue
			}
			asked[a.NodeID] = true
			g.Go(func() error {
				out, err := msg.ClientImages.Call(ctx, s.cfg.Node(a.NodeID), &msg.ImagesRequest{NodeID: a.NodeID})
				if err == nil {
					s.declared.add(out.Images)
				}
				return err
			})
		}
	}
	_ = g.Wait() // the images of a node that has failed are reported as unknown
}

// Anonymous is a volume of a task that ends with its allocation. Path is "" if the task's node could not say which
// volumes the image declares.
type Anonymous struct{ Namespace, JobID, Group, Task, Path string }

// AnonymousVolumes returns, sorted, the paths at which the running service instances among allocs store data that is not on a
// persistent volume.
func (s *Store) AnonymousVolumes(ctx context.Context, allocs []*model.Allocation) (out []Anonymous) {
	allocs = slices.DeleteFunc(slices.Clone(allocs), func(a *model.Allocation) bool {
		return a.ClientStatus != model.ClientRunning || a.Job.Group(a.TaskGroup) == nil ||
			a.Job.Type != model.JobTypeService && a.Job.Type != model.JobTypeSystem
	})
	s.inspect(ctx, allocs)
	for _, a := range allocs {
		for _, t := range a.Job.Group(a.TaskGroup).Tasks {
			ran := a.TaskStates[t.Name]
			if ran == nil || ran.Image == "" || t.Lifecycle != nil && !t.Lifecycle.Sidecar {
				continue
			}
			declared, known := s.volumesOf(a.Namespace, ran.Image)
			paths := images.AnonymousPaths(t, declared)
			if !known {
				paths = append(paths, "")
			}
			for _, p := range paths {
				out = append(out, Anonymous{Namespace: a.Namespace, JobID: a.JobID, Group: a.TaskGroup, Task: t.Name, Path: p})
			}
		}
	}
	slices.SortFunc(out, func(a, b Anonymous) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.JobID, b.JobID), cmp.Compare(a.Group, b.Group),
			cmp.Compare(a.Task, b.Task), cmp.Compare(a.Path, b.Path))
	})
	return slices.Compact(out)
}
