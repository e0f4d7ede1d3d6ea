package httpapi

import "github.com/steppe-project/steppe/agent/rpc/msg"

func (s *Server) clockStatus(q *request) (any, error) {
	return msg.ClockStatus.Call(q.r.Context(), q.servers(), q.status())
}

func (s *Server) resetClock(q *request) (any, error) {
	return msg.ClockReset.Call(q.r.Context(), q.servers(), &msg.ClockResetRequest{WriteOptions: q.writeOptions()})
}
