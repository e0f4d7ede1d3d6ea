package state

import (
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/replica"
)

// TablePairs holds the records of the databases that have a replica.
const TablePairs Table = "pairs"

var pairSchema = declare(keyed(TablePairs, 96, func(p *replica.Pair) string { return replica.Key(p.Namespace, p.Name) }))

// Pair returns the record of a database with a replica, or nil.
func (s *Snapshot) Pair(namespace, name string) *replica.Pair {
	return pairSchema.get(s, replica.Key(namespace, name))
}

// Pairs yields the records of all databases with a replica.
func (s *Snapshot) Pairs() iter.Seq[*replica.Pair] { return pairSchema.all(s) }

// PostgresJobs yields the jobs of all PostgreSQL databases, also stopped ones.
func (s *Snapshot) PostgresJobs() iter.Seq[*model.Job] {
	return jobSchema.tree(s, jobsOfPostgres).Scan(nil, nil, false)
}

// MayServe reports whether an allocation's services may be listed. Those of a database's replica may not.
func (s *Snapshot) MayServe(a *model.Allocation) bool {
	p := s.Pair(a.Namespace, a.JobID)
	return p == nil || slices.ContainsFunc(a.Volumes, func(c *model.VolumeClaim) bool { return p.Serves(c.ID) })
}

// DatabaseServer returns the running instance of a database that its apps reach, or nil.
func (s *Snapshot) DatabaseServer(namespace, name string) *model.Allocation {
	return seq.Find(s.AllocsByJob(namespace, name), func(a *model.Allocation) bool {
		return a.ClientStatus == model.ClientRunning && a.DesiredStatus == model.DesiredRun && s.MayServe(a)
	})
}

// IsSpare reports whether a volume belongs to a database's replica, or to a former primary. Backups and restores pass it over.
func (s *Snapshot) IsSpare(v *model.HostVolume) bool {
	return seq.Any(s.Pairs(), func(p *replica.Pair) bool { return p.IsSpare(v.ID) })
}

// PairOn returns the record of the database to which a volume belongs as a member or a former one, or nil.
func (s *Snapshot) PairOn(v *model.HostVolume) *replica.Pair {
	// The name does not tell, because a former member's volume is renamed.
	return seq.Find(s.Pairs(), func(p *replica.Pair) bool { return p.Primary.VolumeID == v.ID || p.IsSpare(v.ID) })
}

// DatabaseOn returns the PostgreSQL database whose data a volume has, or nil.
func (s *Snapshot) DatabaseOn(v *model.HostVolume) *model.Job {
	name, named := strings.CutSuffix(v.Name, apps.DataSuffix)
	if job := s.Job(v.Namespace, name); named && apps.IsPostgres(job) {
		return job
	}
	return nil
}

// BackupsOfDatabase returns the records of the backups of all volumes that a database has had.
func (s *Snapshot) BackupsOfDatabase(namespace, name string) []*backup.Volume {
	named := func(v *backup.Volume) int { return comparePair(v.Namespace, v.Name, namespace, name+apps.DataSuffix) }
	return slices.Collect(seq.Filter(backupVolumeSchema.tree(s, backupVolumesByName).Scan(named, nil, false), func(v *backup.Volume) bool {
		return s.Volume(v.ID) != nil || v.Record != nil && s.Namespace(namespace).Owns(v.NamespaceID, v.Record.CreateIndex)
	}))
}

// HasBase reports whether a database's log continues one of its backups.
func (s *Snapshot) HasBase(l *backup.Log) bool {
	return slices.ContainsFunc(s.BackupsOfDatabase(l.Namespace, l.Name), func(v *backup.Volume) bool { return slices.ContainsFunc(v.Points, l.Extends) })
}

// RestoreWindows returns the times to which a database can be restored, oldest first.
func (s *Snapshot) RestoreWindows(namespace, name string) []backup.Window {
	var points []backup.Point
	for _, v := range s.BackupsOfDatabase(namespace, name) {
		points = append(points, v.Points...)
	}
	return backup.Windows(points, s.BackupLog)
}
