package translate

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// imagePatience is the timeout for asking the nodes which ports an image exposes. After it, the ports are guessed.
const imagePatience = time.Second

// facts gives the converter information about the cluster.
type facts struct {
	*Translator
	ctx       context.Context
	namespace string
	ports     map[string]*msg.Image
	err       error // the first lookup error, which may have made the conversion wrong
}

func (f *facts) options() convert.Options {
	return convert.Options{
		Namespace: f.namespace, InCluster: true, Exposed: f.exposed, Plugins: sync.OnceValue(f.plugins),
		ServedClasses: func() ([]string, bool) { return f.State.IngressSettings().ServedClasses(), true },
		ClusterObjects: func(group, kind string) [][]byte {
			return seq.Map(slices.Collect(f.State.ObjectsOfKind(group, kind, "")), func(o *kube.Object) []byte { return o.Manifest })
		},
		Stored: func(q convert.VolumeQuery) convert.Stored {
			stored := storedVolume(f.State, q.Namespace, q.Name, q.PerAlloc)
			if q.Planned && stored == (convert.Stored{}) {
				return plannedVolume(f.State, q.Namespace, q.Name)
			}
			return stored
		},
		Network: func() convert.Network {
			if f.State.MeshConfig().InUse() {
				return convert.NetworkOn
			}
			return convert.NetworkOff
		},
	}
}

// items returns the keys of a variable without their values. The caller may not be allowed to read the values, and generating
// jobs does not need them.
func (f *facts) items(path string) map[string]string {
	sealed := f.State.Variable(f.namespace, path)
	if f.Replaced != nil && f.Replaced.Path == path {
		sealed = f.Replaced
	}
	if sealed == nil {
		return nil
	}
	v, err := f.Open(f.ctx, sealed)
	if err != nil {
		f.err = cmp.Or(f.err, err)
		return nil
	}
	keys := make(map[string]string, len(v.Items))
	for key, value := range v.Items {
		keys[key] = strings.Repeat("x", min(len(value), 1))
	}
	return keys
}

// exposed returns the ports that an image exposes, if a node has the image. It never pulls, because the client expects a prompt response.
func (f *facts) exposed(ref string) (ports []int, known bool) {
	image, asked := f.ports[ref]
	if !asked {
		ctx, cancel := context.WithTimeout(f.ctx, imagePatience)
		defer cancel()
		out, err := msg.ImageInspect.Call(ctx, f.Servers, &msg.ImageInspectRequest{WriteOptions: msg.WriteOptions{Namespace: f.namespace}, Ref: ref})
		if err == nil && len(out.Images) > 0 {
			image = out.Images[0]
		}
		seq.Put(&f.ports, ref, image)
	}
	if image == nil {
		return nil, false
	}
	return convert.PortNumbers(image.Ports), true
}

func (f *facts) plugins() []*model.CSIPlugin {
	out, err := msg.CSIPluginList.Call(f.ctx, f.Servers, &msg.IDQuery{QueryOptions: msg.QueryOptions{Stale: true}})
	if err == nil {
		return out.Plugins
	}
	if model.CodeOf(err) != model.CodeDenied { // as in steppe apply, a token that may not list plugins just sees none
		f.err = cmp.Or(f.err, err)
	}
	return nil
}

// storedVolume looks for host and CSI volumes with the given name. With perAlloc, it looks for per-instance volumes such as name[0] instead.
func storedVolume(snap *state.Snapshot, namespace, name string, perAlloc bool) convert.Stored {
	matches := func(other string) bool {
		return other == name && !perAlloc || perAlloc && strings.HasPrefix(other, name+"[")
	}
	all := state.Range{Namespace: namespace}
	return convert.Stored{
		Host: seq.Any(snap.Volumes(all), func(v *model.HostVolume) bool { return matches(v.Name) }),
		CSI:  seq.Find(snap.CSIVolumes(all), func(v *model.CSIVolume) bool { return matches(v.ID) }),
	}
}

// plannedVolume returns what a StatefulSet's job will make for its instances under a name.
func plannedVolume(snap *state.Snapshot, namespace, name string) convert.Stored {
	for set := range snap.ObjectsOfKind(kube.Apps, "StatefulSet", namespace) {
		job := snap.Job(namespace, set.Job)
		if job == nil {
			continue
		}
		for _, v := range job.Group(job.ID).VolumeRequests() {
			switch {
			case !v.PerAlloc || v.Source != name:
			case v.IsCSI():
				return convert.Stored{CSI: &model.CSIVolume{PluginID: v.PluginID}}
			default:
				return convert.Stored{Host: true}
			}
		}
	}
	return convert.Stored{}
}
