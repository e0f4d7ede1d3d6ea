package httpapi

import "github.com/steppe-project/steppe/agent/rpc/msg"

func (s *Server) clockStatus(q *request) (any, error) {
	return call(q, &msg.ClockStatus, q.status())
}

func (s *Server) resetClock(q *request) (any, error) {
	return call(q, &msg.ClockReset, &msg.ClockResetRequest{WriteOptions: q.writeOptions()})
}
