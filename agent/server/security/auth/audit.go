package auth

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/auditlog"
	"github.com/steppe-project/steppe/internal/logfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	// maxText bounds what a caller can put into one field of the audit log.
	maxText = 256
	// The login page is open to the internet, so the log takes only so many refused logins in an hour: of one caller, and of all strangers.
	maxRefusals, maxStrangers = 20, 300
)

// loginCalls are the calls that anybody can cause at the login page.
var loginCalls = []string{msg.LoginVisit.Name, msg.LoginEnd.Name, msg.ACLExchange.Name, msg.ACLCompleteAuth.Name}

// Audit is the audit log: one line of JSON for each write, login, and read of a secret.
type Audit struct {
	File logfile.File
	// Always makes the log record writes even while access control is off.
	Always bool
	Logger *slog.Logger
	// NumberFile keeps the number of the newest record, so that the loss of the log's end shows.
	NumberFile string
	// Unshipped, if set, says why records do not reach the receiver, or returns "".
	Unshipped func() string

	mu      sync.Mutex
	failing bool     // the last write failed, and that was reported
	last    uint64   // the number of the newest record
	number  *os.File // NumberFile, once it is open
	// attempts counts the limited records since a time, by caller. That of "" counts those of all strangers.
	attempts map[string]int
	since    time.Time
}

type entry struct {
	// These come first, so that auditlog.Head finds them.
	Time      time.Time `json:"time"`
	Number    uint64    `json:"seq,omitempty"`
	Kind      acl.Kind  `json:"kind"`
	ID        string    `json:"id,omitempty"`
	Name      string    `json:"name,omitempty"`
	From      string    `json:"from,omitempty"`
	Via       string    `json:"via,omitempty"`
	Action    string    `json:"action"`
	Namespace string    `json:"namespace,omitempty"`
	Object    string    `json:"object,omitempty"`
	Result    string    `json:"result"`
	// Command is what users call the action.
	Command string `json:"command,omitempty"`
	DryRun  bool   `json:"dry_run,omitempty"`
	// About names the jobs and nodes that Object has only as IDs, or not at all.
	About string `json:"about,omitempty"`
}

// Record implements rpc.Guard. It leaves out the text of an error, which may quote the request.
func (g *Guard) Record(ctx context.Context, who *acl.Principal, action string, req any, result error) {
	if g.Audit == nil || !g.Audit.Always && !g.On() {
		return
	}
	cred := rpc.CredentialOf(ctx)
	req = msg.Start(req)
	e := entry{
		Time: time.Now().UTC(), Kind: who.Kind, ID: who.ID, Name: clip(who.Label()), From: clip(cred.From), Via: rpc.PeerOf(ctx).Addr,
		Action: action, Result: cmp.Or(string(model.CodeOf(result)), "ok"),
		Command: cmp.Or(rpc.CommandOf(ctx), commandFor(action, req)), DryRun: isDryRun(reflect.ValueOf(req), 3),
	}
	if errors.Is(result, context.Canceled) {
		e.Result = "canceled"
	}
	g.describe(&e, reflect.ValueOf(req), 3)
	if r, ok := req.(*msg.ObjectsWriteRequest); ok {
		e.About = clip(jobsOf(r))
	}
	if r, ok := req.(*msg.IDQuery); ok {
		e.Namespace = clip(r.RequestNamespace())
	}
	if r, ok := req.(rpc.ObjectRequest); ok {
		if object := r.Object(); object.Kind != rpc.ObjectName && object.Key != "" {
			place, _ := g.Find(ctx, object.Kind, object.Key) // an unknown object has no namespace
			e.Namespace = place.Namespace
		}
	}
	refusedLogin := slices.Contains(loginCalls, action) && (result != nil || who.ID == "")
	if refusedLogin && !g.Audit.admit(&e) {
		return
	}
	g.Audit.write(&e)
}

// admit reports whether a refused login is within the limits. The last one that is says so.
func (a *Audit) admit(e *entry) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e.Time.Sub(a.since).Abs() >= time.Hour {
		a.attempts, a.since = map[string]int{}, e.Time
	}
	caller, stranger := cmp.Or(e.ID, "from "+network(e.From)), e.ID == ""
	if a.attempts[caller] == maxRefusals || stranger && a.attempts[""] == maxStrangers {
		return false
	}
	a.attempts[caller]++
	if stranger {
		a.attempts[""]++
	}
	if stranger && a.attempts[""] == maxStrangers {
		e.About = "further refusals of all strangers are left out for up to an hour"
	} else if a.attempts[caller] == maxRefusals {
		e.About = "further refusals of this caller are left out for up to an hour"
	}
	return true
}

func clip(text string) string { return text[:min(len(text), maxText)] }

// The variable "naming" lists the only request fields whose values are written to the audit log. "holding" lists the
// struct fields that are searched for more of them.
var (
	naming = strings.Fields("Namespace ID IDs Name Names JobID AllocID NodeID DeploymentID AccessorID Group Task " +
		"TaskName Action Port Signal Tag Op Noun Key Address Eligibility AuthMethodName Path Branch What Machine")
	holding = strings.Fields("WriteOptions Job Pool Tenant Quota Policy Role Token Method Binding Row Login Build Rotation")
	fields  sync.Map // caches, by request type, its fields that are in naming or holding
)

func fieldsOf(t reflect.Type) []reflect.StructField {
	if known, ok := fields.Load(t); ok {
		return known.([]reflect.StructField)
	}
	var out []reflect.StructField
	for i := range t.NumField() {
		if f := t.Field(i); slices.Contains(naming, f.Name) ||
			slices.Contains(holding, f.Name) && (f.Type.Kind() == reflect.Struct || f.Type.Kind() == reflect.Pointer) {
			out = append(out, f)
		}
	}
	fields.Store(t, out)
	return out
}

// describe adds the names and IDs in a request to the audit entry.
func (g *Guard) describe(e *entry, v reflect.Value, depth int) {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct || depth == 0 {
		return
	}
	for _, f := range fieldsOf(v.Type()) {
		switch value := v.FieldByIndex(f.Index); {
		case value.Kind() == reflect.String:
			g.name(e, f.Name, value.String())
		case f.Type == reflect.TypeFor[[]string]():
			for i := range min(value.Len(), 8) {
				g.name(e, f.Name, value.Index(i).String())
			}
		default:
			if f.Type.Kind() == reflect.Pointer && !value.IsNil() {
				e.Object = strings.TrimSpace(e.Object + " " + f.Name)
			}
			g.describe(e, value, depth-1)
		}
	}
}

func (g *Guard) name(e *entry, field, text string) {
	const uuidBytes = 36
	if len(text) == uuidBytes && g.Peek(text) != nil { // users sometimes send a secret in place of its accessor
		text = "(a secret)"
	}
	switch {
	case text == "":
	case field == "Namespace":
		e.Namespace = clip(text)
	default:
		e.Object = strings.TrimSpace(e.Object + " " + field + "=" + clip(text))
		if s, ok := g.Source.(*Server); ok {
			e.About = strings.TrimSpace(e.About + " " + clip(nameBehind(s.Store.Snapshot(), field, text)))
		}
	}
}

// Resume continues the numbers of the records that exist. It must be called before the first new one.
func (a *Audit) Resume() {
	text, _ := os.ReadFile(a.NumberFile) // there is none before the first record
	a.last, _ = strconv.ParseUint(string(text), 10, 64)
	files, _ := a.Open() // a reader reports what cannot be opened
	for _, file := range files {
		a.last = max(a.last, auditlog.LastNumber(file))
		file.Close()
	}
}

// Last returns the number of the newest record.
func (a *Audit) Last() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.last
}

// write numbers a record, and appends it. A failure is logged but never fails the request, because operators must be able to act
// when the disk is full. The number is used up all the same, so that the loss shows.
func (a *Audit) write(e *entry) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last++
	e.Number = a.last
	line, err := json.Marshal(e)
	if a.failing { // a part of the last line may be there
		line = append([]byte{'\n'}, line...)
	}
	if err == nil {
		err = a.File.Append(append(line, '\n'), time.Now())
	}
	if err != nil && !a.failing {
		a.Logger.Error("the audit log loses entries until it can be written again", "error", err)
	}
	a.failing = err != nil
	a.saveNumber()
}

// saveNumber updates NumberFile. It ignores errors, because the log itself has the number too.
func (a *Audit) saveNumber() {
	if a.number == nil && a.NumberFile != "" && os.MkdirAll(filepath.Dir(a.NumberFile), a.File.DirMode) == nil {
		a.number, _ = os.OpenFile(a.NumberFile, os.O_WRONLY|os.O_CREATE, a.File.Mode)
	}
	if a.number != nil {
		_, _ = a.number.WriteAt(strconv.AppendUint(nil, a.last, 10), 0) // the text never gets shorter
	}
}

// Close closes the file; a may be nil.
func (a *Audit) Close() error {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.number != nil {
		a.number.Close()
	}
	return a.File.Close()
}
