package query

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/storage/csi"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// csiVolumeTables are the tables that a blocking query of CSI volumes watches. They include attachments, for the claims, and
// nodes, for the health of plugins.
var csiVolumeTables = []state.Table{state.TableCSIVolumes, state.TableAttachments, state.TableNodes}

func (q *Queries) csiVolumeList(ctx context.Context, r *msg.CSIVolumeQuery) (*msg.CSIVolumesResponse, error) {
	from, err := parseJob(r.NextToken)
	if err != nil {
		return nil, err
	}
	return run(ctx, q, &r.QueryOptions, table(csiVolumeTables...),
		func(snap *state.Snapshot) (result[msg.CSIVolumesResponse], error) {
			span := state.Range{Namespace: namespaceOf(&r.QueryOptions), Prefix: r.Prefix, From: from, Reverse: r.Reverse}
			var plugins map[string]*model.CSIPlugin
			rows := func(yield func(*model.CSIVolumeStatus) bool) {
				for v := range permitted(ctx, msg.CSIVolumeList.Needs, snap.CSIVolumes(span)) {
					if cmp.Or(r.PluginID, v.PluginID) != v.PluginID || r.NodeID != "" && snap.CSIAttachment(v.Namespace, v.ID, r.NodeID) == nil {
						continue
					}
					if plugins == nil {
						plugins = csi.Plugins(snap, false)
					}
					if !yield(csi.Status(snap, v, plugins[v.PluginID], false)) {
						return
					}
				}
			}
			list, next, err := page(rows, &r.QueryOptions, nil, func(v *model.CSIVolumeStatus) string { return v.Namespace + "." + v.ID })
			return result[msg.CSIVolumesResponse]{&msg.CSIVolumesResponse{Volumes: list}, tableIndex(snap, csiVolumeTables...), next}, err
		})
}

func (q *Queries) csiVolumeGet(ctx context.Context, r *msg.CSIVolumeQuery) (*msg.CSIVolumesResponse, error) {
	tables := append(slices.Clone(csiVolumeTables), state.TableAllocs)
	return run(ctx, q, &r.QueryOptions, table(tables...),
		func(snap *state.Snapshot) (result[msg.CSIVolumesResponse], error) {
			resp := &msg.CSIVolumesResponse{}
			if v := snap.CSIVolume(r.RequestNamespace(), r.ID); v != nil {
				resp.Volumes = append(resp.Volumes, csi.Status(snap, v, csi.Plugins(snap, false)[v.PluginID], true))
			}
			return result[msg.CSIVolumesResponse]{resp, tableIndex(snap, tables...), ""}, nil
		})
}

// pluginsWithPrefix yields the plugins whose id starts with prefix, by id.
func pluginsWithPrefix(snap *state.Snapshot, prefix string) iter.Seq[*model.CSIPlugin] {
	all := slices.SortedFunc(maps.Values(csi.Plugins(snap, false)), func(a, b *model.CSIPlugin) int { return strings.Compare(a.ID, b.ID) })
	return seq.Filter(slices.Values(all), func(p *model.CSIPlugin) bool { return strings.HasPrefix(p.ID, prefix) })
}

func (q *Queries) csiPluginList(ctx context.Context, r *msg.IDQuery) (*msg.CSIPluginsResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableNodes),
		func(snap *state.Snapshot) (result[msg.CSIPluginsResponse], error) {
			fromToken := func(p *model.CSIPlugin) bool { return p.ID >= r.NextToken }
			list, next, err := page(pluginsWithPrefix(snap, r.Prefix), &r.QueryOptions, fromToken, func(p *model.CSIPlugin) string { return p.ID })
			return result[msg.CSIPluginsResponse]{&msg.CSIPluginsResponse{Plugins: list}, snap.TableIndex(state.TableNodes), next}, err
		})
}

func (q *Queries) csiPluginGet(ctx context.Context, r *msg.IDQuery) (*msg.CSIPluginsResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableNodes),
		func(snap *state.Snapshot) (result[msg.CSIPluginsResponse], error) {
			resp := &msg.CSIPluginsResponse{}
			if p := csi.Plugins(snap, true)[r.ID]; p != nil {
				p.Allocations = seq.Select(p.Allocations, func(a *model.AllocListStub) bool { return readJob.Allows(rpc.PrincipalOf(ctx), a.Namespace) })
				resp.Plugins = append(resp.Plugins, p)
			}
			return result[msg.CSIPluginsResponse]{resp, snap.TableIndex(state.TableNodes), ""}, nil
		})
}

// plugins returns the plugins for a search: none if the caller may not list them.
func (f *finding) plugins(snap *state.Snapshot) iter.Seq[*model.CSIPlugin] {
	if !rpc.PrincipalOf(f.ctx).May(acl.Plugin, "", acl.List) {
		return func(func(*model.CSIPlugin) bool) {}
	}
	return pluginsWithPrefix(snap, f.text)
}
