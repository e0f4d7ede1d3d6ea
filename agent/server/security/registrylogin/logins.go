// Package registrylogin gives nodes the cluster's logins for container registries, which are stored as variables.
//
// A node that asks on behalf of a task gets a registry's login only if the task's image could come from that registry.
package registrylogin

import (
	"context"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// Handlers answers the calls of this package. All fields are required.
type Handlers struct {
	Store *state.Store
	// Refresh tries to bring the store up to date with the leader.
	Refresh func(context.Context)
	// Open decrypts a variable.
	Open func(context.Context, *model.SealedVariable) (*model.Variable, error)
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) { rpc.Handle(srv, msg.RegistryLoginGet, h.taskLogin) }

// Login returns the cluster's login for the registry of an image. It is empty if there is none.
func (h *Handlers) Login(ctx context.Context, image string) (*msg.RegistryLogin, error) {
	h.Refresh(ctx)
	sealed := h.Store.Snapshot().Variable(model.DefaultNamespace, model.RegistryLoginPath(registryOf(image)))
	if sealed == nil || isOwnRegistry(h.Store.Snapshot(), registryOf(image)) {
		return &msg.RegistryLogin{}, nil
	}
	v, err := h.Open(ctx, sealed)
	if err != nil {
		return nil, err
	}
	return &msg.RegistryLogin{Username: v.Items["username"], Password: v.Items["password"]}, nil
}

// isOwnRegistry reports whether a host is this cluster. What a node pulls with the cluster's login is for every namespace, so that
// would give one team's images to all.
func isOwnRegistry(snap *state.Snapshot, host string) bool {
	name, _, _ := strings.Cut(host, ":")
	return name != "" && name == snap.IngressSettings().RegistryHost() ||
		seq.Any(snap.Nodes(state.Range{}), func(n *model.Node) bool { return n.HTTPAddr == host })
}

// LoginAhead returns the registry login for an image that a node pulls ahead of an update. The node supplies the image's name
// and is not trusted, so the login is empty unless the task's own image could come from that registry.
func (h *Handlers) LoginAhead(ctx context.Context, a *model.Allocation, t *model.Task, image string) (*msg.RegistryLogin, error) {
	if !namesRegistry(a, t, registryOf(image)) {
		return &msg.RegistryLogin{}, nil
	}
	return h.Login(ctx, image)
}

func (h *Handlers) taskLogin(ctx context.Context, r *msg.RegistryLoginRequest) (*msg.RegistryLogin, error) {
	snap := h.Store.Snapshot()
	a, t, err := identity.LiveTask(snap, r.NodeProof, r.AllocID, r.Task)
	if err != nil {
		return nil, err
	}
	if !namesRegistry(a, t, registryOf(r.Image)) {
		return nil, model.Errorf(model.CodeDenied, "task %q does not name the registry %s", r.Task, registryOf(r.Image))
	}
	return h.Login(ctx, r.Image)
}

var scheme = lazy.Regexp(`^[\s\x{feff}]*(docker://)?(https?://)?`)

// registryOf is the host in an image's name, by the rules of the container driver.
func registryOf(image string) string {
	first, _, more := strings.Cut(scheme().ReplaceAllString(image, ""), "/")
	host := strings.ToLower(first)
	if more && host != "index.docker.io" && (strings.ContainsAny(host, ".:") || host == "localhost" || host != first) {
		return host
	}
	return "docker.io"
}

// namesRegistry reports whether a task's image can come from a registry. The server interpolates the job's env and
// meta in the image's name. Any other ${...} reference matches any text, because only the node knows their values.
func namesRegistry(a *model.Allocation, t *model.Task, host string) bool {
	image := images.Written(a.Job, a.Job.Group(a.TaskGroup), t)
	fixed, _, open := strings.Cut(scheme().ReplaceAllString(image, ""), "${")
	if !open || strings.Contains(fixed, "/") {
		return image != "" && registryOf(fixed) == host
	}
	return host == "docker.io" || strings.HasPrefix(host, strings.ToLower(fixed))
}
