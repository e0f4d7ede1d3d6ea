package httpapi

import (
	"fmt"
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) checkJobs(q *request) (any, error) {
	var body struct {
		Namespaces []string
		Purge      []model.NamespacedID
		Jobs       []registerBody
		DryRun     bool
	}
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	req := &msg.JobCheckRequest{Namespaces: body.Namespaces, Purge: body.Purge, DryRun: body.DryRun}
	size := 0
	for _, one := range body.Jobs {
		job, _, err := q.job(one)
		if err != nil {
			return nil, err
		}
		size += job.Msgsize()
		if size > maxDecodedJobBytes {
			return nil, &statusError{http.StatusBadRequest,
				fmt.Sprintf("with their defaults the jobs have more than %d MiB: check fewer at once", maxDecodedJobBytes>>20)}
		}
		req.Jobs = append(req.Jobs, &msg.JobRegisterRequest{
			WriteOptions: msg.WriteOptions{Namespace: job.Namespace}, Job: job,
			PreserveCounts: one.PreserveCounts, PreserveResources: one.PreserveResources, KeepScaled: one.KeepScaled,
		})
	}
	req.WriteOptions = q.writeOptions()
	if len(req.Jobs) > 0 {
		req.Namespace = req.Jobs[0].Namespace
	}
	out, err := callWrite(q, &msg.JobCheck, req)
	return struct{ Refused []*msg.RefusedJob }{orEmpty(out.Refused)}, err
}
