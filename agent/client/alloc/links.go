package alloc

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/kube"
)

const (
	// linksTimeout bounds asking a server for a pod's Services.
	linksTimeout = 3 * time.Second
	// linksPatience is how long a first start waits for a Service that its container refers to. A pod starts faster than kubectl sends
	// the next object of a file.
	linksPatience = 2 * time.Second
)

// serviceLinks gives a Kubernetes pod's container the variables of its namespace's Services. It implements preparer.
type serviceLinks struct{ noSteps }

// Fetch implements preparer. If no server answers, a container that has run before gets the Services of its last start.
func (serviceLinks) Fetch(ctx context.Context, p *startPlan) error {
	if p.assigned.alloc.Pod == nil || p.task.Meta[kube.MetaNoLinks] != "" {
		return nil
	}
	began, told := time.Now(), false
	for ; ctx.Err() == nil; wake.Sleep(ctx, retryPause) {
		answer, err := p.askLinks(ctx)
		switch {
		case err == nil:
			p.links = answer.Links
			if !p.ran && time.Since(began) < linksPatience && p.lacksLink() {
				continue
			}
			if answer.Omitted > 0 {
				const text = "The environment has no room for the variables of %d Services: reach them by name, and set enableServiceLinks: false"
				p.note(task.SetupEvent(time.Now(), fmt.Sprintf(text, answer.Omitted)))
			}
			return nil
		case p.ran:
			p.recallLinks()
			return nil
		case !told:
			told = true
			p.note(task.SetupEvent(time.Now(), "Waiting for a server to list the namespace's Services: "+err.Error()))
		}
	}
	return ctx.Err()
}

// Install implements preparer. It saves the Services for recallLinks.
func (serviceLinks) Install(_ context.Context, p *startPlan) error {
	if p.assigned.alloc.Pod == nil {
		return nil
	}
	data, err := json.Marshal(p.links)
	if err == nil {
		err = os.WriteFile(p.linksFile(), data, 0o600)
	}
	if err != nil {
		p.r.log.Warn("cannot save a pod's Services, which a restart without servers needs", "task", p.task.Name, "error", err)
	}
	return nil
}

func (p *startPlan) linksFile() string {
	return filepath.Join(p.r.dir.PrivatePath(p.task.Name), "links.json")
}

// recallLinks reads the Services of the task's last start, if it had any.
func (p *startPlan) recallLinks() {
	if data, err := os.ReadFile(p.linksFile()); err != nil || json.Unmarshal(data, &p.links) != nil {
		p.links = nil
	}
}

func (p *startPlan) askLinks(ctx context.Context) (*msg.PodLinksResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, linksTimeout)
	defer cancel()
	node := p.r.deps.Node()
	return p.r.deps.PodLinks(ctx, &msg.PodLinksRequest{NodeProof: msg.NodeProof{NodeID: node.ID, SecretID: node.SecretID}, AllocID: p.assigned.alloc.ID})
}

// lacksLink reports whether the task refers to a variable that it would not get.
func (p *startPlan) lacksLink() bool {
	env := map[string]string{}
	for _, l := range p.links {
		l.AddTo(env)
	}
	for key := range p.task.Meta {
		if name, refers := strings.CutPrefix(key, kube.MetaLink); refers && env[name] == "" && p.tokenEnv[name] == "" {
			return true
		}
	}
	return false
}
