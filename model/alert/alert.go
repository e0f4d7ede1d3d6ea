// Package alert has the types of alerts, their receivers and silences, and says which notification is due to whom.
//
// Contract and invariants:
//
//   - A receiver is told of an alert's end only after it has confirmed the beginning.
//   - A silence holds back beginnings. Whoever was told of a beginning is told of the end, whatever the silences.
//
// Example:
//
//	if status := a.Due(receiver, silenced); status != "" { send(status, a) }
package alert

import (
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// The kinds of alert.
const (
	OutOfMemory      = "out_of_memory"
	CrashLoop        = "crash_loop"
	Unplaced         = "unplaced"
	DeploymentFailed = "deployment_failed"
	RunFailed        = "run_failed"
	RunMissed        = "run_missed"
	NoInstances      = "no_instances"
	NodeDown         = "node_down"
	ServerDown       = "server_down"
	DiskFull         = "disk_full"
	TunnelDown       = "tunnel_down"
	ClockWrong       = "clock_wrong"
	CertificateEnds  = "certificate_expiring"
	BackupFailed     = "backup_failed"
	BackupOverdue    = "backup_overdue"
	BackupUnverified = "backup_verification_failed"
	VolumeBroken     = "volume_broken"
	StandbyBehind    = "standby_behind"
	StandbyPromoted  = "standby_promoted"
	ReplicaMissing   = "replica_missing"
	ReplicaPromoted  = "replica_promoted"
	DatabaseLogGap   = "database_log_gap"
	TrialFailed      = "trial_restore_failed"
	InstanceDown     = "instance_down"
	RouteErrors      = "route_errors"
	NoCertificate    = "certificate_missing"
	RenewalFailed    = "certificate_renewal_failed"
	LogsStuck        = "logs_stuck"
	LogsLost         = "logs_lost"
	CommitFailed     = "commit_failed"
	CommitHeld       = "commit_held"
	Drift            = "drift"
	RepositoryDown   = "repository_unreadable"
	HostDown         = "host_down"
	NodePortClosed   = "node_port_closed"
	IngressClosed    = "ingress_closed"
	DNSFailing       = "dns_failing"
	FloatingDown     = "floating_address_down"
	CopiesStale      = "copies_stale"
	TrashFull        = "trash_full"
	ReleaseFailed    = "release_failed"
	RebootDue        = "reboot_due"
	SettingsRejected = "settings_rejected"
)

// Kinds lists the kinds of alert.
var Kinds = []string{
	OutOfMemory, CrashLoop, Unplaced, DeploymentFailed, RunFailed, RunMissed, NoInstances, NodeDown, ServerDown, DiskFull, TunnelDown, ClockWrong,
	CertificateEnds, BackupFailed, BackupOverdue, BackupUnverified, StandbyBehind, StandbyPromoted,
	InstanceDown, RouteErrors, NoCertificate, RenewalFailed, LogsStuck, LogsLost, CommitFailed, RepositoryDown, HostDown, DNSFailing, FloatingDown,
	CopiesStale, TrashFull, ReleaseFailed, ReplicaMissing, ReplicaPromoted, DatabaseLogGap, TrialFailed, VolumeBroken, NodePortClosed, IngressClosed,
	RebootDue, SettingsRejected, CommitHeld, Drift,
}

// A node has the attribute AttrLogsStuck while its log destination is not accepting some logs, and AttrLogsLost for a few
// minutes after lines were lost. model.AttrLogsProblem has the details.
const (
	AttrLogsStuck = "unique.steppe.logs.stuck"
	AttrLogsLost  = "unique.steppe.logs.lost"
)

// AttrVolumeGrowth says which volumes fill a node's disk, while that is short of space. It has their IDs; see NameVolumes.
const AttrVolumeGrowth = "unique.steppe.volumes.growth"

// NameVolumes returns the alert with the names of volumes in place of their IDs, as far as find returns the volumes. The stored
// cause of a full disk has no names, because whoever may read a node need not see what its tenants keep there.
func (a *Alert) NameVolumes(find func(id string) *model.HostVolume) *Alert {
	if a.Kind != DiskFull {
		return a
	}
	words := strings.Split(a.Cause, " ")
	for i := 1; i < len(words); i++ {
		if words[i-1] != "volume" {
			continue
		}
		if v := find(words[i]); v != nil {
			words[i] = strconv.Quote(v.Name) + " of namespace " + strconv.Quote(v.Namespace)
		}
	}
	named := *a
	named.Cause = strings.Join(words, " ")
	return &named
}

// A job whose meta has MetaAlerts with the value Off raises no alert.
const (
	MetaAlerts = "steppe.alerts"
	Off        = "off"
)

// The severities.
const (
	Warning  = "warning"
	Critical = "critical"
)

// The statuses that a notification reports.
const (
	Firing   = "firing"
	Resolved = "resolved"
)

// The kinds of receiver.
const (
	Webhook    = "webhook"
	Slack      = "slack"
	Discord    = "discord"
	Ntfy       = "ntfy"
	Email      = "email"
	Heartbeat  = "heartbeat"
	Telegram   = "telegram"
	Teams      = "teams"
	PagerDuty  = "pagerduty"
	Mattermost = "mattermost"
)

// ReceiverKinds lists the kinds of receiver.
var ReceiverKinds = []string{Webhook, Slack, Discord, Ntfy, Email, Heartbeat, Telegram, Teams, PagerDuty, Mattermost}

// Limits.
const (
	MaxReceivers = 32
	// MaxSilences is the limit for each namespace, and for "*".
	MaxSilences = 100
	MaxSilence  = 90 * 24 * time.Hour
	// MaxText limits the bytes of a cause, a comment or a receiver's problem.
	MaxText = 500
)

// TestResult is the outcome of a test notification. Error is empty if the receiver has accepted it.
type TestResult struct {
	Receiver string
	Error    string `json:",omitempty"`
}

// Fires reports whether the alert has not ended.
func (a *Alert) Fires() bool { return a.EndedAt == 0 }

// Covers reports whether the alert is at least as severe as severity.
func (a *Alert) Covers(severity string) bool { return a.Severity == Critical || severity != Critical }

// VisibleTo reports whether a caller may read the alert.
func (a *Alert) VisibleTo(who *acl.Principal) bool {
	switch {
	case a.Namespace != "":
		return who.May(acl.Namespace, a.Namespace, acl.ReadJob)
	case a.NodeID != "" && who.May(acl.Node, "", acl.Read):
		return true
	}
	return (a.NodeID == "" || a.ServerID != "") && who.May(acl.Operator, "", acl.Read)
}

// Due returns the status that still has to be sent to a receiver, or "". silenced reports whether an alert is currently silenced.
func (a *Alert) Due(r *Receiver, silenced func(*Alert) bool) string {
	switch told := slices.Contains(a.ToldBegin, r.Name); {
	case !r.Wants(a), told && a.Fires(), slices.Contains(a.ToldEnd, r.Name):
		return ""
	case told:
		return Resolved
	case !a.Fires() && (a.EndedSilent || a.EndedAt <= r.CreateTime), silenced(a):
		return ""
	}
	return Firing
}

// Wants reports whether the receiver's settings select an alert.
func (r *Receiver) Wants(a *Alert) bool {
	if id := r.NamespaceIDs[a.Namespace]; id != "" && a.NamespaceID != "" && id != a.NamespaceID {
		return false
	}
	return r.Kind != Heartbeat && a.Covers(r.Severity) && (len(r.Namespaces) == 0 || slices.Contains(r.Namespaces, a.Namespace))
}

// Matches reports whether the silence selects an alert, whether or not it has expired.
func (s *Silence) Matches(a *Alert) bool {
	fits := func(want, have string) bool { return want == "" || want == have }
	return (s.Namespace == model.AllNamespaces || s.Namespace == a.Namespace) &&
		fits(s.AlertID, a.ID) && fits(s.JobID, a.JobID) && fits(s.NodeID, a.NodeID) && fits(s.Kind, a.Kind)
}

// OfNodes reports whether the silence selects nothing but alerts about nodes.
func (s *Silence) OfNodes() bool { return s.NodeID != "" || s.Kind == NodeDown }

// VisibleTo reports whether a caller may read the silence.
func (s *Silence) VisibleTo(who *acl.Principal) bool {
	if s.Namespace != model.AllNamespaces {
		return who.May(acl.Namespace, s.Namespace, acl.ReadJob)
	}
	return who.May(acl.Operator, "", acl.Read) || s.OfNodes() && who.May(acl.Node, "", acl.Read)
}

// SilencedUntil returns when the last of the silences that cover an alert at the time now expires, or 0.
func SilencedUntil(a *Alert, silences iter.Seq[*Silence], now int64) int64 {
	var until int64
	for s := range silences {
		if s.Until > now && s.Matches(a) {
			until = max(until, s.Until)
		}
	}
	return until
}

// Line returns a text as one line of at most limit bytes. Non-printing characters, such as line breaks, escape codes and
// bidirectional controls, are escaped as in a Go string literal.
func Line(text string, limit int) string {
	const more = "..."
	var b strings.Builder
	fits := 0
	for _, r := range text {
		if unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
		if b.Len() > limit {
			return b.String()[:fits] + more
		}
		if b.Len() <= limit-len(more) {
			fits = b.Len()
		}
	}
	return b.String()
}
