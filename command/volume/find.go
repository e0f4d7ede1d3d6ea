package volume

import (
	"context"
	"flag"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// typeFlag registers -type. It leaves kind empty if the option is not given.
func typeFlag(fs *flag.FlagSet, kind *string, usage string) {
	fs.Func("type", "The `kind` of volume: host, or csi, which includes NFS. "+usage, func(text string) error {
		if text != model.VolumeTypeHost && text != model.VolumeTypeCSI {
			return model.Errorf(model.CodeInvalid, "write host, or csi for CSI and NFS volumes")
		}
		*kind = text
		return nil
	})
}

// volumes holds volumes of both types.
type volumes struct {
	host []*model.HostVolume
	csi  []*model.CSIVolumeStatus
}

// listVolumes lists the volumes of a type, or of both if kind is "". A token that may list only one type gets that.
func listVolumes(ctx context.Context, o *base.IO, kind string, q *api.Query) (all volumes, err error) {
	if kind != model.VolumeTypeCSI {
		all.host, _, err = o.Client.Volumes().List(ctx, q)
	}
	if kind == model.VolumeTypeHost || err != nil && model.CodeOf(err) != model.CodeDenied {
		return all, err
	}
	hostErr := err
	all.csi, _, err = o.Client.CSI().Volumes(ctx, q)
	if kind == "" && model.CodeOf(err) == model.CodeDenied {
		return all, hostErr
	}
	return all, err
}

func (all volumes) count() int { return len(all.host) + len(all.csi) }

// where selects volumes by the name that jobs use, which for a CSI volume is its id.
func (all volumes) where(match func(name string) bool) volumes {
	return volumes{
		slices.DeleteFunc(slices.Clone(all.host), func(v *model.HostVolume) bool { return !match(v.Name) }),
		slices.DeleteFunc(slices.Clone(all.csi), func(v *model.CSIVolumeStatus) bool { return !match(v.ID) }),
	}
}

// find resolves one volume by name, or else a host volume by id prefix. Unless exact is set, it also accepts a short
// prefix, a Compose volume's name without its project, and the prefix of a CSI volume's id.
func find(ctx context.Context, o *base.IO, kind, text string, exact bool) (volumes, error) {
	isText := func(name string) bool { return name == text }
	all, err := listVolumes(ctx, o, kind, &api.Query{Params: map[string]string{"name": text}})
	if err == nil && all.where(isText).count() == 0 {
		all, err = listVolumes(ctx, o, kind, nil)
	}
	if err != nil {
		return volumes{}, err
	}
	found := all.where(isText)
	if found.count() == 0 && !exact {
		found = all.where(func(name string) bool { return strings.HasSuffix(name, "_"+text) })
	}
	if found.count() == 0 && (len(text) >= 8 || !exact && text != "") {
		found.host = slices.DeleteFunc(all.host, func(v *model.HostVolume) bool { return !strings.HasPrefix(v.ID, text) })
	}
	if found.count() == 0 && !exact && text != "" {
		found.csi = slices.DeleteFunc(all.csi, func(v *model.CSIVolumeStatus) bool { return !strings.HasPrefix(v.ID, text) && v.Name != text })
	}
	switch {
	case found.count() == 0 && kind == model.VolumeTypeCSI:
		return found, model.Errorf(model.CodeNotFound, "no CSI or NFS volume %q: see steppe volume list", text)
	case found.count() == 0:
		return found, model.Errorf(model.CodeNotFound, "no volume %q: see steppe volume list", text)
	case found.count() == 1:
		return found, nil
	case len(found.host) > 0 && len(found.csi) > 0:
		o.Say("Choose a type with -type host or -type csi.")
	}
	return found, base.Ambiguous("volume", text, found.rows(o, false))
}

// findCSI is like find, for commands that only CSI volumes have.
func findCSI(ctx context.Context, o *base.IO, text string, exact bool) (*model.CSIVolumeStatus, error) {
	found, err := find(ctx, o, model.VolumeTypeCSI, text, exact)
	if err != nil {
		return nil, err
	}
	return found.csi[0], nil
}

func (all volumes) rows(o *base.IO, verbose bool) (out [][]string) {
	for _, v := range all.host {
		out = append(out, []string{base.ShortID(v.ID, verbose), o.Name(v.Namespace, v.Name), v.NodeName, kind(v), hostState(v), backupCell(v), standbyCell(v)})
	}
	for _, v := range all.csi {
		nodes := seq.Map(v.Attachments, func(a *model.CSIAttachment) string { return a.NodeName })
		slices.Sort(nodes)
		out = append(out, []string{v.ID, o.Name(v.Namespace, v.ID), base.Dash(strings.Join(nodes, ",")), csiKind(v), csiState(v), "-", "-"})
	}
	slices.SortFunc(out, func(a, b []string) int { return slices.Compare(a[1:], b[1:]) })
	return out
}
