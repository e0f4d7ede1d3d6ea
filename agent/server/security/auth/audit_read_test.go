package auth

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/logfile"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/timeline"
)

func auditingGuard(t *testing.T, maxBytes int64) *Guard {
	g := newGuard()
	g.Audit = &Audit{File: logfile.File{Path: filepath.Join(t.TempDir(), "log"), Mode: 0o600, Numbered: true, MaxFiles: 3, MaxBytes: maxBytes}}
	t.Cleanup(func() { g.Audit.Close() })
	return g
}

func readAudit(t *testing.T, g *Guard, q timeline.AuditQuery, limit int) *timeline.Audit {
	q.Range = timeline.Range{Until: math.MaxInt64, Limit: limit}
	out, err := g.ReadAudit(t.Context(), &q)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestAuditNamesActions(t *testing.T) {
	g := auditingGuard(t, 0)
	released := `{"time":"2020-01-02T03:04:05Z","kind":"token","name":"old","action":"HostVolume.Move","result":"ok"}` + "\n{\"time\":\"20\n"
	if err := os.WriteFile(g.Audit.File.Path, []byte(released), 0o600); err != nil {
		t.Fatal(err)
	}
	call := func(action, setFor, command string, req any) {
		p, _ := rpc.Enter(rpc.WithCredential(t.Context(), rpc.Credential{Secret: managementSecret}), g, rpc.Management.Audited(), action, req)
		rpc.SetCommand(p, setFor, command)
		p.Finish(nil)
	}
	call("Job.Deregister", "", "", &msg.JobDeregisterRequest{JobID: "web"})
	call("Job.Deregister", "Job.Deregister", msg.JobStopAgain, &msg.JobDeregisterRequest{JobID: "web"})
	call("Job.Revert", "Job.Revert", msg.JobStart, &msg.JobRevertRequest{JobID: "web"})
	call("Job.Deregister", "", "", &msg.JobDeregisterRequest{JobID: "web", Purge: true})
	call("Objects.Write", "Job.Register", msg.JobStart, &msg.ObjectsWriteRequest{DryRun: true})
	call("App.Rollback", "", "", &msg.RollbackRequest{Name: "shop", Rollback: apps.Rollback{DryRun: true}})
	call("Client.Exec", "", "", &msg.ExecStart{AllocID: "mine"})

	out := readAudit(t, g, timeline.AuditQuery{}, 10)
	got := seq.Map(out.Records, func(r timeline.Record) string { return fmt.Sprint(r.Action, " ", r.DryRun) })
	want := []string{"volume move false", "job stop false", "job start false", "job purge false", "apply true", "rollback true", "exec false"}
	if !slices.Equal(got, want) || len(out.Missing) != 1 || !strings.Contains(out.Missing[0].Reason, "damaged") {
		t.Errorf("got %q, missing %v", got, out.Missing)
	}
	for q, want := range map[timeline.AuditQuery]int{{Who: "old"}: 1, {Who: "manage"}: 6, {Object: "web"}: 4, {Action: "stop"}: 1, {Namespace: "other"}: 0} {
		if got := readAudit(t, g, q, 10).Records; len(got) != want {
			t.Errorf("%+v: %v", q, got)
		}
	}
}

func TestAuditReadsRotatedFiles(t *testing.T) {
	g := auditingGuard(t, 1) // each record has its own file
	for i := range 6 {
		g.Record(t.Context(), &acl.Principal{}, "Quota.Delete", &msg.NameRequest{Name: fmt.Sprint(i)}, nil)
	}
	out := readAudit(t, g, timeline.AuditQuery{}, 3)
	got := seq.Map(out.Records, func(r timeline.Record) string { return r.Object })
	if !slices.Equal(got, []string{"Name=3", "Name=4", "Name=5"}) || out.CutAt == 0 || len(out.Missing) != 1 {
		t.Errorf("got %+v", out)
	}
}

func TestAuditReportsDeletedLines(t *testing.T) {
	for deleted, want := range map[string]string{"": "", "1": ": 1, before", "3 4": ": 3 to 4, before", "6": ": 6, before"} {
		for _, restarts := range []bool{false, true} {
			g := auditingGuard(t, 0)
			g.Audit.NumberFile = filepath.Join(t.TempDir(), "number")
			record := func() { g.Record(t.Context(), &acl.Principal{}, "Quota.Delete", &msg.NameRequest{Name: "q"}, nil) }
			for range 6 {
				record()
			}
			text, _ := os.ReadFile(g.Audit.File.Path)
			kept := slices.DeleteFunc(strings.SplitAfter(string(text), "\n"), func(line string) bool {
				return slices.ContainsFunc(strings.Fields(deleted), func(n string) bool { return strings.Contains(line, `"seq":`+n+",") })
			})
			os.Remove(g.Audit.File.Path) // an editor replaces the file
			if err := os.WriteFile(g.Audit.File.Path, []byte(strings.Join(kept, "")), 0o600); err != nil {
				t.Fatal(err)
			}
			if restarts { // after a crash
				g.Audit = &Audit{File: logfile.File{Path: g.Audit.File.Path, Numbered: true, MaxFiles: 3}, NumberFile: g.Audit.NumberFile}
				g.Audit.Resume()
			}
			record()
			log := readAudit(t, g, timeline.AuditQuery{}, 10)
			if newest := log.Records[len(log.Records)-1].Number; newest != 7 {
				t.Errorf("without %q, restarted %t: the newest record is %d, want 7", deleted, restarts, newest)
			}
			missing := log.Missing
			if len(missing) != min(len(want), 1) || !strings.Contains(fmt.Sprint(missing), want) {
				t.Errorf("without %q, restarted %t: got %v, want %q", deleted, restarts, missing, want)
			}
		}
	}
}
