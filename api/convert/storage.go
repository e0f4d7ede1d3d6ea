package convert

import (
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// VolumeQuery asks which volumes of a name a cluster has.
type VolumeQuery struct {
	Namespace, Name string
	// PerAlloc asks for NAME[0], NAME[1] and so on.
	PerAlloc bool
	// WantsCSI is set if the files ask for a CSI or NFS volume. The answer must then also report any existing host volume of that name.
	WantsCSI bool
	// Planned, with PerAlloc, also counts the volumes that a StatefulSet has yet to make.
	Planned bool
}

// Stored describes the cluster's existing volumes with a given name. They may hold data, so a conversion never switches between
// host and CSI volumes without a note.
type Stored struct {
	Host bool
	// CSI is the cluster's CSI or NFS volume of that name, or nil if there is none. At least its PluginID is set, and for NFS
	// also its ExternalID.
	CSI *model.CSIVolume
}

// Existing returns the cluster's volumes with a given name. It returns none if the conversion runs without a cluster.
func (o Options) Existing(q VolumeQuery) Stored {
	if o.Stored == nil {
		return Stored{}
	}
	return o.Stored(q)
}

// PluginFor returns the id of the cluster's CSI plugin that matches a name. It compares the name first with the plugins' ids,
// and then with the provider names that they report. It returns "" if none matches.
func (o Options) PluginFor(name string) string {
	if o.Plugins == nil || name == "" {
		return ""
	}
	plugins := o.Plugins()
	i := slices.IndexFunc(plugins, func(p *model.CSIPlugin) bool { return p.ID == name })
	if i < 0 {
		i = slices.IndexFunc(plugins, func(p *model.CSIPlugin) bool { return p.Provider == name })
	}
	if i < 0 || plugins[i].ID == model.NFSPlugin { // the NFS plugin can mount exports, but not create them
		return ""
	}
	return plugins[i].ID
}

// SetNFS makes a volume block an NFS export, with options as in nfs(5).
func (b *Block) SetNFS(export string, options []string) *Block {
	b.Set("create", true).Set("nfs", export)
	if len(options) > 0 {
		b.Add("mount_options").Set("mount_flags", options)
	}
	return b
}

// NFSExport joins a server and a path as "server:/path", and checks them.
func NFSExport(server, dir string) (string, error) {
	if strings.Contains(server, ":") && !strings.HasPrefix(server, "[") {
		server = "[" + server + "]"
	}
	export := server + ":" + path.Clean("/"+dir)
	_, _, err := model.ParseNFS(export)
	return export, err
}
