package httpapi

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) csiRoutes() []Route {
	return []Route{
		get("/v1/volume/csi/{id}", "Read, register or deregister a CSI or NFS volume.", s.getCSIVolume).
			with(http.MethodPut, putCSIVolumes(msg.CSIVolumeRegister)).with(http.MethodDelete, s.deregisterCSIVolume),
		put("/v1/volume/csi/{id}/create", "Have a plugin make a CSI volume, or expand it.", putCSIVolumes(msg.CSIVolumeCreate)),
		Route{Path: "/v1/volume/csi/{id}/delete", Doc: "Delete a CSI volume and its data."}.with(http.MethodDelete, s.deleteCSIVolume),
		Route{Path: "/v1/volume/csi/{id}/detach", Doc: "Take a CSI volume from a node."}.with(http.MethodDelete, s.detachCSIVolume),
		get("/v1/volumes/external", "List the volumes that a plugin's storage system has.", s.listExternalVolumes).paged(),
		get("/v1/volumes/snapshot", "List, create or delete snapshots of CSI volumes.", s.listCSISnapshots).paged().
			with(http.MethodPut, s.createCSISnapshots).with(http.MethodDelete, s.deleteCSISnapshot),
		get("/v1/plugins", "List the plugins for CSI volumes.", s.listCSIPlugins),
		get("/v1/plugin/csi/{id}", "Read a plugin for CSI volumes.", s.getCSIPlugin),
	}
}

// csiSecrets returns the secrets in the request's headers. Existing clients join KEY=VALUE pairs with commas and
// escape nothing, so a part without "=" continues the value before it.
func (q *request) csiSecrets() (map[string]string, error) {
	secrets := map[string]string{}
	key := ""
	for part := range strings.SplitSeq(q.r.Header.Get("X-Nomad-CSI-Secrets"), ",") {
		name, value, isPair := strings.Cut(part, "=")
		switch {
		case isPair:
			key = name
			secrets[key] = value
		case key != "":
			secrets[key] += "," + part
		case part != "":
			return nil, bad("the header X-Nomad-CSI-Secrets must have the form KEY=VALUE,KEY=VALUE")
		}
	}
	escaped, err := url.ParseQuery(q.r.Header.Get(api.CSISecretsHeader))
	if err != nil {
		return nil, bad("the header %s must be encoded like the query of a URL", api.CSISecretsHeader) // do not include err, which quotes the secret
	}
	for name := range escaped {
		secrets[name] = escaped.Get(name)
	}
	return secrets, nil
}

func (s *Server) listCSIVolumes(q *request) (any, error) {
	out, err := call(q, &msg.CSIVolumeList,
		&msg.CSIVolumeQuery{QueryOptions: q.query, PluginID: q.param("plugin_id"), NodeID: q.param("node_id")})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	return orEmpty(out.Volumes), nil
}

func (s *Server) getCSIVolume(q *request) (any, error) {
	out, err := call(q, &msg.CSIVolumeGet, &msg.CSIVolumeQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	if len(out.Volumes) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "volume not found")
	}
	return out.Volumes[0], nil
}

// csiVolumeBody is a CSI volume in a request body. Old clients send a single capability as top-level fields instead of a list.
type csiVolumeBody struct {
	model.CSIVolume
	AccessMode, AttachmentMode string
}

// putCSIVolumes writes the body's volumes in order, and stops at the first failure. Repeating the request is safe.
func putCSIVolumes(m rpc.Method[msg.CSIVolumeRequest, msg.CSIVolumeResponse]) Handler {
	return func(q *request) (any, error) {
		var body struct{ Volumes []csiVolumeBody }
		if err := q.body(&body, false); err != nil {
			return nil, err
		}
		if len(body.Volumes) == 0 {
			return nil, bad(`the request has no volume: send {"Volumes": [...]}`)
		}
		var answer api.CSIVolumesResult
		for _, v := range body.Volumes {
			if len(v.RequestedCapabilities) == 0 && v.AccessMode != "" {
				v.RequestedCapabilities = []*model.CSIVolumeCapability{{AccessMode: v.AccessMode, AttachmentMode: v.AttachmentMode}}
			}
			v.ID = cmp.Or(v.ID, q.r.PathValue("id"))
			r := &msg.CSIVolumeRequest{WriteOptions: q.writeOptions(), Volume: v.CSIVolume}
			r.Namespace = cmp.Or(v.Namespace, r.Namespace)
			r.RequestID = "" // one request id cannot cover several writes, which are idempotent anyway
			out, err := call(q, &m, r)
			if err != nil {
				return nil, err
			}
			q.index(out.Index)
			answer.Volumes = append(answer.Volumes, out.Volume)
			answer.Warnings = strings.TrimSpace(answer.Warnings + "\n" + out.Warnings)
		}
		return answer, nil
	}
}

// changeCSIVolume sends the request r to the servers, for the volume that the URL path names.
func (q *request) changeCSIVolume(m rpc.Method[msg.CSIVolumeIDRequest, msg.WriteMeta], r msg.CSIVolumeIDRequest) (any, error) {
	r.WriteOptions = q.writeOptions()
	r.ID = q.r.PathValue("id")
	out, err := call(q, &m, &r)
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return struct{}{}, nil
}

func (s *Server) deregisterCSIVolume(q *request) (any, error) {
	force, err := q.flag("force")
	if err != nil {
		return nil, err
	}
	return q.changeCSIVolume(msg.CSIVolumeDeregister, msg.CSIVolumeIDRequest{Force: force})
}

func (s *Server) deleteCSIVolume(q *request) (any, error) {
	secrets, err := q.csiSecrets()
	if err != nil {
		return nil, err
	}
	return q.changeCSIVolume(msg.CSIVolumeDelete, msg.CSIVolumeIDRequest{Secrets: secrets})
}

func (s *Server) detachCSIVolume(q *request) (any, error) {
	node := cmp.Or(q.param("node"), q.param("node_id"))
	if node == "" {
		return nil, bad("the parameter node must have the id of the node to detach from")
	}
	return q.changeCSIVolume(msg.CSIVolumeDetach, msg.CSIVolumeIDRequest{NodeID: node})
}

// askPlugin reads one page of volumes or snapshots from a CSI plugin.
func (q *request) askPlugin(m rpc.Method[msg.CSIExternalQuery, msg.CSIExternalResponse]) (*msg.CSIExternalResponse, error) {
	secrets, err := q.csiSecrets()
	if err != nil {
		return nil, err
	}
	out, err := callRead(q, &m, &msg.CSIExternalQuery{QueryOptions: q.query, PluginID: q.param("plugin_id"), Secrets: secrets})
	if err != nil {
		return nil, err
	}
	return out, nil
}

func (s *Server) listExternalVolumes(q *request) (any, error) {
	out, err := q.askPlugin(msg.CSIExternalList)
	if err != nil {
		return nil, err
	}
	return map[string]any{"Volumes": orEmpty(out.Volumes), "NextToken": out.NextToken}, nil
}

func (s *Server) listCSISnapshots(q *request) (any, error) {
	out, err := q.askPlugin(msg.CSISnapshotList)
	if err != nil {
		return nil, err
	}
	return map[string]any{"Snapshots": orEmpty(out.Snapshots), "NextToken": out.NextToken}, nil
}

func (s *Server) createCSISnapshots(q *request) (any, error) {
	var body struct{ Snapshots []model.CSISnapshot }
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	if len(body.Snapshots) == 0 {
		return nil, bad(`the request has no snapshot: send {"Snapshots": [{"SourceVolumeID": ...}]}`)
	}
	var made []*model.CSISnapshot
	for _, snapshot := range body.Snapshots {
		if len(snapshot.Secrets) == 0 { // prefer the body's secrets, because the header cannot carry every value
			secrets, err := q.csiSecrets()
			if err != nil {
				return nil, err
			}
			snapshot.Secrets = secrets
		}
		r := &msg.CSISnapshotRequest{WriteOptions: q.writeOptions(), Snapshot: snapshot}
		r.RequestID = "" // one request id cannot cover the several writes of this loop
		out, err := callWrite(q, &msg.CSISnapshotCreate, r)
		if err != nil {
			return nil, err
		}
		made = append(made, out.Snapshot)
	}
	return map[string]any{"Snapshots": made}, nil
}

func (s *Server) deleteCSISnapshot(q *request) (any, error) {
	secrets, err := q.csiSecrets()
	if err != nil {
		return nil, err
	}
	snapshot := model.CSISnapshot{ID: q.param("snapshot_id"), PluginID: q.param("plugin_id"), Secrets: secrets}
	_, err = callWrite(q, &msg.CSISnapshotDelete, &msg.CSISnapshotRequest{WriteOptions: q.writeOptions(), Snapshot: snapshot})
	if err != nil {
		return nil, err
	}
	return struct{}{}, nil
}

func (s *Server) listCSIPlugins(q *request) (any, error) {
	out, err := call(q, &msg.CSIPluginList, &msg.IDQuery{QueryOptions: q.query})
	if err != nil {
		return nil, err
	}
	if cmp.Or(q.param("type"), model.VolumeTypeCSI) != model.VolumeTypeCSI {
		return nil, bad("type must be csi, not %q", q.param("type"))
	}
	q.meta(out.QueryMeta)
	return orEmpty(out.Plugins), nil
}

func (s *Server) getCSIPlugin(q *request) (any, error) {
	out, err := call(q, &msg.CSIPluginGet, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	if len(out.Plugins) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "plugin not found")
	}
	return out.Plugins[0], nil
}
