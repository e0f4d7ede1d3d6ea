package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/routing"
)

func (s *Server) dnsStatus(q *request) (any, error) {
	out, err := call(q, &msg.DNSStatus, q.status())
	if err != nil {
		return nil, err
	}
	out.Status.Zones = orEmpty(out.Status.Zones)
	return out.Status, nil
}

func (s *Server) connectZone(q *request) (any, error) {
	var zone routing.Zone
	if err := q.body(&zone, false); err != nil {
		return nil, err
	}
	_, err := callWrite(q, &msg.DNSConnect, &msg.ZoneRequest{WriteOptions: q.writeOptions(), Zone: zone})
	return nil, err
}

func (s *Server) disconnectZone(q *request) (any, error) {
	_, err := callWrite(q, &msg.DNSDisconnect, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("zone")})
	return nil, err
}

func (s *Server) apiAddresses(q *request) (any, error) {
	out, err := call(q, &msg.StatusAddresses, q.status())
	return out.Addresses, err
}
