package apply

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// storageIndex answers a conversion's questions about the cluster's volumes and CSI plugins. It reads each list once.
type storageIndex struct {
	ctx        context.Context
	o          *Session
	plugins    []*model.CSIPlugin
	hasPlugins bool
	namespaces map[string]*namespaceVolumes
	err        error // the first failure, apart from a missing permission
}

// namespaceVolumes has the volumes of a namespace by name. Those of the instances of a per_alloc block are under
// "NAME[".
type namespaceVolumes struct {
	byName  map[string]convert.Stored
	denied  bool // the token lacks permission to list all volumes
	hasJobs bool
}

// offer connects a conversion's volume and plugin lookups to the index, if the command talks to an agent.
func (x *storageIndex) offer(options *convert.Options) {
	if x.o.Client != nil {
		x.namespaces = map[string]*namespaceVolumes{}
		options.Plugins = x.listPlugins
		options.Stored = x.stored
	}
}

// failure returns any lookup error that may have made the conversion wrong. It matters only if the result is to be applied,
// because files can also be converted without a cluster.
func (x *storageIndex) failure(applies bool) error {
	switch {
	case x.err == nil:
	case applies:
		return model.Errorf(model.CodeOf(x.err), "reading the cluster's volumes: %w", x.err)
	case !errors.Is(x.err, api.ErrNoAgent):
		x.o.note("The cluster's volumes and plugins cannot be read, so only the files count: %v", x.err)
	}
	return nil
}

func (x *storageIndex) listPlugins() []*model.CSIPlugin {
	if !x.hasPlugins {
		var err error
		x.hasPlugins = true
		x.plugins, _, err = x.o.Client.CSI().Plugins(x.ctx, nil)
		x.err = cmp.Or(x.err, unlessAbsent(err))
		if model.CodeOf(err) == model.CodeDenied {
			x.o.note(`A storage class cannot choose a CSI plugin, because the token lacks plugin { policy = "list" }`)
		}
	}
	return x.plugins
}

func (x *storageIndex) stored(q convert.VolumeQuery) convert.Stored {
	all := x.namespaces[q.Namespace]
	if all == nil {
		all = x.listVolumes(q.Namespace)
		x.namespaces[q.Namespace] = all
	}
	name := q.Name
	if q.PerAlloc {
		name += "["
	}
	// Jobs also reveal static volumes, and those that the token may not list.
	if _, found := all.byName[name]; !found && !all.hasJobs && (q.WantsCSI || q.Planned || all.denied) {
		all.hasJobs = true
		err := unlessAbsent(x.readJobs(q.Namespace, all))
		x.err = cmp.Or(x.err, err)
	}
	return all.byName[name]
}

// add records a CSI volume, or a host volume if csi is nil.
func (all *namespaceVolumes) add(name string, csi *model.CSIVolume) {
	if i := strings.IndexByte(name, '['); i >= 0 {
		name = name[:i+1]
	}
	stored := all.byName[name]
	stored.Host = stored.Host || csi == nil
	stored.CSI = cmp.Or(stored.CSI, csi)
	all.byName[name] = stored
}

func (x *storageIndex) listVolumes(namespace string) *namespaceVolumes {
	all := &namespaceVolumes{byName: map[string]convert.Stored{}}
	q := &api.Query{Namespace: namespace}
	host, _, hostErr := x.o.Client.Volumes().List(x.ctx, q)
	for _, v := range host {
		all.add(v.Name, nil)
	}
	csi, _, csiErr := x.o.Client.CSI().Volumes(x.ctx, q)
	for _, v := range csi {
		all.add(v.ID, &v.CSIVolume)
	}
	all.denied = model.CodeOf(hostErr) == model.CodeDenied || model.CodeOf(csiErr) == model.CodeDenied
	x.err = cmp.Or(x.err, unlessAbsent(hostErr), unlessAbsent(csiErr))
	return all
}

// readJobs adds the volumes that the namespace's jobs mount but that the volume listings did not include.
func (x *storageIndex) readJobs(namespace string, all *namespaceVolumes) error {
	jobs, err := readJobs(x.ctx, x.o.Client, namespace)
	if err != nil {
		return err
	}
	for _, job := range jobs {
		for _, g := range job.TaskGroups {
			for _, v := range g.VolumeRequests() {
				all.addRequest(v)
			}
		}
	}
	return nil
}

func (all *namespaceVolumes) addRequest(v *model.VolumeRequest) {
	name := v.Source
	if v.PerAlloc {
		name += "["
	}
	switch _, listed := all.byName[name]; {
	case listed:
	case v.Type != model.VolumeTypeCSI:
		all.add(name, nil)
	case !all.denied: // the list of CSI volumes is complete, so this one does not exist
	case v.NFS != "":
		all.add(name, &model.CSIVolume{PluginID: model.NFSPlugin, ExternalID: v.NFS})
	default:
		all.add(name, &model.CSIVolume{PluginID: v.PluginID})
	}
}

// ExistingVolume returns the name of a volume that the jobs would create, and that the cluster has already, or "".
func (b *Bundle) ExistingVolume() (string, error) {
	for _, u := range apps.Units(b.Parsed()...) {
		for _, v := range u.Group.Volumes {
			if v.Create && b.storage.stored(convert.VolumeQuery{Namespace: u.Job.Namespace, Name: v.Source, PerAlloc: v.PerAlloc}) != (convert.Stored{}) {
				return v.Source, nil
			}
		}
	}
	return "", b.storage.failure(true)
}
