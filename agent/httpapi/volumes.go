package httpapi

import (
	"cmp"
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) volumeRoutes() []Route {
	return []Route{
		get("/v1/volumes", "List host volumes, or with type=csi CSI and NFS volumes. Register CSI volumes.", s.listVolumes).
			with(http.MethodPut, putCSIVolumes(msg.CSIVolumeRegister)),
		put("/v1/volume/host/create", "Make a host volume, or change one.", putVolume(msg.VolumeCreate)),
		put("/v1/volume/host/register", "Offer a path of a node as a host volume.", putVolume(msg.VolumeRegister)),
		put("/v1/volume/host/adopt", "Reassign a host volume to the node that its data was copied to.", putVolume(msg.VolumeAdopt)),
		get("/v1/volume/host/{id}", "Read or delete a host volume.", s.getVolume).with(http.MethodDelete, s.deleteVolume),
	}
}

func (s *Server) listVolumes(q *request) (any, error) {
	kind := cmp.Or(q.param("type"), "host")
	if kind == "csi" {
		return s.listCSIVolumes(q)
	}
	out, err := msg.VolumeList.Call(q.r.Context(), q.servers(), &msg.VolumeQuery{QueryOptions: q.query, NodeID: q.param("node_id"), NodePool: q.param("node_pool")})
	if err != nil {
		return nil, err
	}
	if kind != "host" {
		return nil, bad("type must be host or csi, not %q", kind)
	}
	q.meta(out.QueryMeta)
	return orEmpty(out.Volumes), nil
}

func (s *Server) getVolume(q *request) (any, error) {
	out, err := msg.VolumeList.Call(q.r.Context(), q.servers(), &msg.VolumeQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	if len(out.Volumes) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "volume not found")
	}
	return out.Volumes[0], nil
}

func putVolume(m rpc.Method[msg.VolumeRequest, msg.VolumeResponse]) Handler {
	return func(q *request) (any, error) {
		var body struct {
			Volume model.HostVolume
			Force  bool // for volume adopt: skip checking the copy
		}
		if err := q.body(&body, false); err != nil {
			return nil, err
		}
		r := &msg.VolumeRequest{WriteOptions: q.writeOptions(), Volume: body.Volume, Force: body.Force}
		r.Namespace = cmp.Or(body.Volume.Namespace, r.Namespace)
		out, err := m.Call(q.r.Context(), q.servers(), r)
		if err != nil {
			return nil, err
		}
		q.index(out.Index)
		return out, nil
	}
}

func (s *Server) deleteVolume(q *request) (any, error) {
	force, err := q.flag("force")
	if err != nil {
		return nil, err
	}
	out, err := msg.VolumeDelete.Call(q.r.Context(), q.servers(), &msg.VolumeDeleteRequest{WriteOptions: q.writeOptions(), ID: q.r.PathValue("id"), Force: force})
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return out, nil
}
