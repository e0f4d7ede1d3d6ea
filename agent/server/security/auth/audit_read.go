package auth

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/auditlog"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/timeline"
)

// maxGaps limits the gaps that an answer names.
const maxGaps = 10

// ReadAudit returns the newest of this agent's audit records that a query selects. Its range must be complete.
func (g *Guard) ReadAudit(ctx context.Context, q *timeline.AuditQuery) (*timeline.Audit, error) {
	r := &auditReader{q: q}
	if g.Audit == nil {
		r.lacks("keeps no audit log: audit_log.enabled is false")
		return &r.out, nil
	}
	if !g.Audit.Always && !g.On() {
		r.lacks("keeps no audit log while access control is off: set audit_log.enabled")
	}
	last := g.Audit.Last() // first, so that the files have it
	files, err := g.Audit.Open()
	if err != nil {
		r.lacks("cannot read all of its audit log: " + err.Error())
	}
	rotatedAway := len(files) > max(g.Audit.File.MaxFiles, 1)
	r.unnumbered = rotatedAway
	for _, file := range files {
		r.file(ctx, file)
		file.Close()
	}
	if err == nil && ctx.Err() == nil && last > r.number {
		r.follow(last+1, time.Now())
	}
	if len(r.gaps) > 0 {
		r.lacks("lacks these records, which were deleted or could not be written: " + strings.Join(seq.Abridge(r.gaps, maxGaps), "; "))
	}
	if g.Audit.Unshipped != nil && g.Audit.Unshipped() != "" {
		r.lacks("has not shipped all of its records. " + strings.TrimSuffix(g.Audit.Unshipped(), "."))
	}
	if rotatedAway && r.oldest.UnixNano() > q.Since {
		r.lacks("has deleted its records from before " + r.oldest.Format(time.RFC3339) + ": raise audit_log.rotate_files to keep more")
	}
	if r.damaged > 0 {
		r.lacks(fmt.Sprintf("has damaged lines in its audit log: %d", r.damaged))
	}
	r.trim()
	return &r.out, ctx.Err()
}

// Open opens the log's files, the oldest first. It holds the lock, so that no rotation renames them meanwhile.
func (a *Audit) Open() (files []*os.File, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := a.File.MaxFiles; i >= 0; i-- {
		path := a.File.Path
		if i > 0 {
			path = fmt.Sprintf("%s.%d", path, i)
		}
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return files, fmt.Errorf("%s is not a regular file", path)
		}
		file, failure := os.Open(path)
		if failure == nil {
			files = append(files, file)
		} else if !errors.Is(failure, fs.ErrNotExist) {
			err = failure
		}
	}
	return files, err
}

type auditReader struct {
	q       *timeline.AuditQuery
	out     timeline.Audit
	oldest  time.Time
	damaged int
	// number and numberedAt are those of the last record that has a number. unnumbered is set while the next may have any.
	number     uint64
	numberedAt time.Time
	unnumbered bool
	gaps       []string
}

// follow notes the numbers that are missing before a record, if they may be of the time that the query asks for.
func (r *auditReader) follow(number uint64, at time.Time) {
	asked := at.UnixNano() >= r.q.Since && (r.number == 0 || r.numberedAt.UnixNano() <= r.q.Until)
	if number > r.number+1 && !r.unnumbered && asked {
		span := fmt.Sprintf("%d to %d", r.number+1, number-1)
		if number == r.number+2 {
			span = fmt.Sprint(number - 1)
		}
		r.gaps = append(r.gaps, span+", before "+at.UTC().Format(time.RFC3339))
	}
	r.number, r.numberedAt, r.unnumbered = number, at, false
}

func (r *auditReader) lacks(reason string) {
	r.out.Missing = append(r.out.Missing, timeline.Missing{Reason: reason})
}

func (r *auditReader) file(ctx context.Context, file *os.File) {
	// A file's time is coarser than that of its entries.
	if info, err := file.Stat(); err == nil && info.ModTime().Add(time.Second).UnixNano() < r.q.Since {
		r.oldest = cmp.Or(r.oldest, info.ModTime())
		if last := auditlog.LastNumber(file); last > 0 {
			r.number, r.numberedAt, r.unnumbered = last, info.ModTime(), false
		}
		return
	}
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, auditlog.MaxLine)
	for ctx.Err() == nil && lines.Scan() {
		r.line(lines.Bytes())
	}
	if err := lines.Err(); err != nil {
		r.lacks(fmt.Sprintf("cannot read all of %s: %v", file.Name(), err))
	}
}

// line looks at the time and the words of a line before it decodes that, which takes most of the time.
func (r *auditReader) line(line []byte) {
	at, number := auditlog.Head(line)
	if at.IsZero() {
		r.damaged += min(len(line), 1) // an empty line follows a failed write
		return
	}
	if number > 0 {
		r.follow(number, at)
	}
	r.oldest = cmp.Or(r.oldest, at)
	q := r.q
	isInSpan := q.Since <= at.UnixNano() && at.UnixNano() <= q.Until
	if !isInSpan || !mayHave(line, q.Object) || !mayHave(line, q.Who) {
		return
	}
	var e entry
	if json.Unmarshal(line, &e) != nil {
		r.damaged++
		return
	}
	record := timeline.Record{
		Time: at.UnixNano(), Number: number, Kind: string(e.Kind), ID: e.ID, Name: e.Name, From: e.From, Action: cmp.Or(e.Command, commandOf(e.Action)),
		Call: e.Action, DryRun: e.DryRun || strings.HasPrefix(e.Object, "Op=check"), Namespace: e.Namespace, Object: e.Object, Result: e.Result,
	}
	record.Object = strings.TrimPrefix(strings.TrimPrefix(record.Object, "Op=apply "), "Op=check ")
	if !strings.Contains(e.Object, e.About) {
		record.Object += " (" + e.About + ")"
	}
	// A start stops the job first, to be sure that its old instances end.
	if n := len(r.out.Records); n > 0 && record.Action == msg.JobStart {
		if last := r.out.Records[n-1]; last.Action == msg.JobStopAgain && last.ID == record.ID && jobOf(last) == jobOf(record) {
			r.out.Records = r.out.Records[:n-1]
		}
	}
	byWho := q.Who == "" || e.Name == q.Who || strings.HasPrefix(e.ID, q.Who)
	if byWho && strings.Contains(record.Object, q.Object) && strings.Contains(record.Action, q.Action) && (q.Namespace == "" || q.Namespace == e.Namespace) {
		r.out.Records = append(r.out.Records, record)
	}
	if len(r.out.Records) > 2*q.Limit {
		r.trim()
	}
}

// mayHave reports whether a field of a line may contain a text. Of a text that JSON might escape, or that might span two fields, it cannot tell.
func mayHave(line []byte, text string) bool {
	isUnsure := func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`"\<>&()`, r) }
	return strings.ContainsFunc(text, isUnsure) || bytes.Contains(line, []byte(text))
}

func jobOf(r timeline.Record) string {
	return r.Namespace + "/" + r.Object[strings.IndexByte(r.Object, '=')+1:]
}

func (r *auditReader) trim() {
	if over := len(r.out.Records) - r.q.Limit; over > 0 {
		r.out.CutAt = r.out.Records[over-1].Time
		r.out.Records = slices.Delete(r.out.Records, 0, over)
	}
}
