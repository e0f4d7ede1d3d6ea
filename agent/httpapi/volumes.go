package httpapi

import (
	"cmp"
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
)

func (s *Server) volumeRoutes() []Route {
	return []Route{
		get("/v1/volumes", "List host volumes, of which `name` selects, or with type=csi CSI and NFS volumes. Register CSI volumes.", s.listVolumes).
			paged().ofNamespace(isErrorIfStrict).
			with(http.MethodPut, putCSIVolumes(msg.CSIVolumeRegister)),
		put("/v1/volume/host/create", "Make a host volume, or change one.", putVolume(msg.VolumeCreate)),
		put("/v1/volume/host/register", "Offer a path of a node as a host volume.", putVolume(msg.VolumeRegister)),
		put("/v1/volume/host/adopt", "Reassign a host volume to the node that its data was copied to.", putVolume(msg.VolumeAdopt)),
		get("/v1/volume/host/{id}", "Read or delete a host volume.", s.getVolume).with(http.MethodDelete, s.deleteVolume),
		put("/v1/volume/host/{id}/set", "Change how a host volume is copied, or grow it.", s.setVolume),
		put("/v1/volume/host/{id}/move", "Begin to move a host volume to another node, or cancel that.", s.moveVolume).with(http.MethodDelete,
			s.cancelVolumeMove),
		put("/v1/volume/host/{id}/promote", "Make the standby of a host volume the volume, or say what that would do.", s.promoteVolume),
		get("/v1/volume/host/{id}/archive", "Export a host volume as a tar archive, or replace its data with one.", s.exportVolume).download().
			with(http.MethodPut, s.importVolume),
	}
}

func (s *Server) listVolumes(q *request) (any, error) {
	kind := cmp.Or(q.param("type"), "host")
	if kind == "csi" {
		return s.listCSIVolumes(q)
	}
	out, err := call(q, &msg.VolumeList,
		&msg.VolumeQuery{QueryOptions: q.query, NodeID: q.param("node_id"), NodePool: q.param("node_pool"), Name: q.param("name")})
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
	out, err := callRead(q, &msg.VolumeList, &msg.VolumeQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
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
		out, err := call(q, &m, r)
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
	r := &msg.VolumeDeleteRequest{WriteOptions: q.writeOptions(), ID: q.r.PathValue("id"), Force: force}
	if r.Forever, err = q.flag("forever"); err != nil {
		return nil, err
	}
	if r.Trash, err = q.flag("trash"); err != nil {
		return nil, err
	}
	return callWrite(q, &msg.VolumeDelete, r)
}

func (s *Server) setVolume(q *request) (any, error) {
	var change copies.Change
	if err := q.body(&change, false); err != nil {
		return nil, err
	}
	return callWrite(q, &msg.VolumeSet, &msg.VolumeSetRequest{WriteOptions: q.writeOptions(), ID: q.r.PathValue("id"), Change: change})
}

func (s *Server) moveVolume(q *request) (any, error) {
	var body struct{ NodeID string } // "" lets the servers choose
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	return callVolumeMove(q, &msg.VolumeMoveRequest{NodeID: body.NodeID})
}

func (s *Server) cancelVolumeMove(q *request) (any, error) {
	return callVolumeMove(q, &msg.VolumeMoveRequest{Cancel: true})
}

func callVolumeMove(q *request, r *msg.VolumeMoveRequest) (any, error) {
	r.WriteOptions, r.ID = q.writeOptions(), q.r.PathValue("id")
	return callWrite(q, &msg.VolumeMove, r)
}

func (s *Server) promoteVolume(q *request) (any, error) {
	var body struct{ DryRun, AcceptLoss, Force bool }
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	return callWrite(q, &msg.VolumePromote, &msg.VolumePromoteRequest{
		WriteOptions: q.writeOptions(), ID: q.r.PathValue("id"), DryRun: body.DryRun, AcceptLoss: body.AcceptLoss, Force: body.Force,
	})
}
