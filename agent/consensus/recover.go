package consensus

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/model"
)

// ErrNeverMember is returned by Recover if the server's log is empty.
var ErrNeverMember = model.Errorf(model.CodeInvalid, "this server has never belonged to a cluster: there is nothing to recover")

// Recovery describes the data from which a single server would recover the cluster.
type Recovery struct {
	// Servers is the cluster's last membership known to this server.
	Servers []Server
	// Index and Term identify the newest entry in this server's log or snapshot. Later entries that only the failed servers had
	// cannot be recovered.
	Index, Term uint64
	// Voter reports whether this server was a voter. A non-voter's log may be behind.
	Voter bool
	// Member reports whether this server is in Servers. If it had left or was removed, it lacks everything that
	// was written since.
	Member bool
}

// Recover makes a stopped server the only member of its cluster. It is for when so many servers are permanently lost
// that no leader can be elected. It keeps the server's whole log, including entries that are not known to be
// committed, because they may have been acknowledged. If write is false, it only reports what it finds. A server that
// had left its cluster may be behind, and is accepted only if the argument left is true.
//
// The cluster gets a new name that includes the former one. Lost servers that come back with their data are
// therefore rejected, and can report why.
func Recover(cfg Config, write, left bool) (r *Recovery, err error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	logger := newLogger(cfg.Logger)
	var broken error
	fatal := func(err error) { broken = errors.Join(broken, err) }
	s, err := openStore(&cfg, logger, fatal)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	r, err = s.inspect(cfg.ID)
	if err != nil || !write {
		return r, err
	}
	if !r.Member && !left {
		return nil, model.Errorf(model.CodeInvalid, "this server (%s) had left its cluster, or was removed, with all up to index %d: "+
			"recover from one that belonged to it. If there is none, take the one with the highest index, with -left", cfg.ID, r.Index)
	}
	rc := raft.DefaultConfig()
	rc.LocalID, rc.Logger = raft.ServerID(cfg.ID), logger
	_, transport := raft.NewInmemTransport(raft.ServerAddress(cfg.Addr)) // only supplies this server's address; nothing is sent
	alone := raft.Configuration{Servers: []raft.Server{{ID: rc.LocalID, Address: raft.ServerAddress(cfg.Addr), Suffrage: raft.Voter}}}
	machine := &adapter{machine: cfg.Machine, fatal: fatal, noted: func(int64, uint64) {}, now: func() int64 { return 0 }, rewound: func() {}}
	if err := raft.RecoverCluster(rc, machine, s.logs, s.stable, s.snapshots, transport, alone); err != nil || broken != nil {
		return nil, model.Errorf(model.CodeInvalid, "cannot recover from the data in %s: %w", cfg.Dir, errors.Join(err, broken))
	}
	// Rename the cluster, so that the lost servers are rejected if they come back.
	return r, storeName(s.stable, nameAfter(storedName(s.stable)))
}

// inspect reports the membership and the last entry that are stored for the stopped server id.
func (s *store) inspect(id string) (*Recovery, error) {
	conf, err := s.configuration()
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "cannot read the server's log: %w", err)
	}
	r := &Recovery{}
	for _, srv := range conf.Servers {
		voter := srv.Suffrage == raft.Voter
		r.Servers = append(r.Servers, Server{ID: string(srv.ID), Addr: string(srv.Address), Voter: voter})
		if string(srv.ID) == id {
			r.Member, r.Voter = true, voter
		}
	}
	if len(r.Servers) == 0 {
		return nil, ErrNeverMember
	}
	snaps, err := s.snapshots.List()
	if err != nil {
		return nil, err
	}
	if len(snaps) > 0 {
		r.Index, r.Term = snaps[0].Index, snaps[0].Term
	}
	last, err := s.logs.LastIndex()
	if err != nil || last <= r.Index {
		return r, err
	}
	var l raft.Log
	if err := s.logs.GetLog(last, &l); err != nil {
		return nil, err
	}
	r.Index, r.Term = l.Index, l.Term
	return r, nil
}
