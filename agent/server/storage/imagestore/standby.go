package imagestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/images"
)

const (
	// recheckEvery is how often a node that has a standby copy of a job's volume is asked whether it still has the job's image.
	recheckEvery = time.Hour
	// pullRetry is the pause after a failed pull. It doubles up to maxPullRetry, because registries count attempts.
	pullRetry    = 5 * time.Second
	maxPullRetry = 5 * time.Minute
	// pullTimeout limits one image pull, so that it cannot block the pulls for other standby copies of volumes. The next
	// attempt reuses the layers that were complete.
	pullTimeout = 30 * time.Minute
)

// standbys pre-pulls images onto the nodes that have standby volumes, for the jobs that would start there after a promotion. It
// lives for one leadership term.
type standbys struct {
	*Store
	nodes map[string]*standbyNode
}

// standbyNode tracks the images that a node has been asked to keep.
type standbyNode struct {
	pulls map[need]*pull
	// told is true once the node has been sent the current list of image digests to keep.
	told bool
}

// need is an image that a task of a job version would run.
type need struct {
	job, group, task, digest string
	jobIndex                 uint64
}

type pull struct {
	alloc *model.Allocation
	task  *model.Task

	digest string
	err    error
	due    time.Time
	pause  time.Duration
}

// needs returns the images that each node needs in order to take over the jobs whose volumes have a standby copy on it.
func needs(snap *state.Snapshot) map[string]map[need]*pull {
	out := map[string]map[need]*pull{}
	for row := range snap.AllVolumeCopies() {
		v := snap.Volume(row.VolumeID)
		if v == nil || row.Standby == nil || row.Standby.NodeID == "" {
			continue
		}
		nodeID := row.Standby.NodeID
		if out[nodeID] == nil {
			out[nodeID] = map[need]*pull{}
		}
		for _, u := range copies.Together(snap, v).Users {
			a := successor(u, nodeID)
			for _, t := range u.Group.Tasks {
				if archive, _ := t.Config["load"].(string); t.Config["image"] == nil || archive != "" {
					continue
				}
				key := need{job: images.JobKey(u.Job), jobIndex: u.Job.JobModifyIndex, group: u.Group.Name, task: t.Name, digest: Digest(snap, a, t, nodeID)}
				out[nodeID][key] = &pull{alloc: a, task: t}
				if snap.ImageIn(u.Job.Namespace, key.digest) == nil { // also pull the tag, which the job's next version will need on the node
					key.digest = ""
					out[nodeID][key] = &pull{alloc: a, task: t}
				}
			}
		}
	}
	return out
}

// successor builds a placeholder for the allocation that would start on a node after a failover. It cannot copy an existing
// allocation, because an idle or stopped job has none.
func successor(u copies.User, nodeID string) *model.Allocation {
	return &model.Allocation{
		ID: proposal.ID("standby", images.JobKey(u.Job), u.Group.Name), Name: model.AllocName(u.Job.ID, u.Group.Name, 0), NodeID: nodeID,
		Namespace: u.Job.Namespace, JobID: u.Job.ID, Job: u.Job, JobVersion: u.Job.Version, TaskGroup: u.Group.Name,
	}
}

func (s *standbys) prepare(ctx context.Context) error {
	snap := s.cfg.State.Snapshot()
	wanted := needs(snap)
	for id := range wanted {
		s.nodes[id] = cmp.Or(s.nodes[id], &standbyNode{})
	}
	var g errgroup.Group
	g.SetLimit(nodesAtOnce)
	for id, node := range s.nodes {
		node.want(wanted[id])
		switch n := snap.Node(id); {
		case n == nil || len(node.pulls) == 0 && node.told:
			delete(s.nodes, id)
		case isReady(n):
			g.Go(func() error { return s.prepareNode(ctx, n, node) })
		}
	}
	failure := g.Wait()
	problems := map[string]string{}
	for _, node := range s.nodes {
		for key, p := range node.pulls {
			if p.err != nil {
				problems[key.job] = fmt.Sprintf("the node of its standby lacks the image of task %q, which a promotion would wait for: %v", key.task, p.err)
			}
		}
	}
	s.unprepared.Store(&problems)
	if len(problems) > 0 {
		job := slices.Min(slices.Collect(maps.Keys(problems)))
		return errors.Join(failure, fmt.Errorf("job %s: %s", job, problems[job]))
	}
	return failure
}

// want replaces the set of images that the node should pull. Images that were already in the set keep their pull results.
func (n *standbyNode) want(pulls map[need]*pull) {
	for key, p := range n.pulls {
		if pulls[key] == nil {
			n.told = false
		} else {
			pulls[key] = p
		}
	}
	n.pulls = pulls
}

func (s *standbys) prepareNode(ctx context.Context, n *model.Node, node *standbyNode) error {
	var digests []string
	for key, p := range node.pulls {
		if !time.Now().Before(p.due) {
			s.attempt(ctx, n.ID, key, p)
			node.told = false
		}
		if digest := cmp.Or(p.digest, key.digest); digest != "" {
			digests = append(digests, digest)
		}
	}
	if !node.told {
		if _, err := s.askHeld(ctx, &msg.ImagesHeldRequest{NodeID: n.ID, Standby: digests, SetStandby: true}); err != nil {
			return nodeError(n, err)
		}
	}
	node.told = true
	return nil
}

func (s *standbys) attempt(ctx context.Context, nodeID string, key need, p *pull) {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	digest, err := s.cfg.Pull(ctx, nodeID, p.alloc, p.task, cmp.Or(key.digest, p.digest))
	p.err = err
	if err != nil {
		p.pause = retry.Double(p.pause, pullRetry, maxPullRetry)
		p.due = time.Now().Add(retry.Jitter(p.pause))
		return
	}
	p.digest = digest
	p.pause = 0
	p.due = time.Now().Add(recheckEvery)
}

// Explain says which missing images would keep a job from starting, either now or after failing over to the standby copies of its volumes.
func (s *Store) Explain(snap *state.Snapshot, job *model.Job) []string {
	notes := Missing(snap, job, nil)
	if problems := s.unprepared.Load(); problems != nil && (*problems)[images.JobKey(job)] != "" {
		notes = append(notes, (*problems)[images.JobKey(job)])
	}
	return notes
}
