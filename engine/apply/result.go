package apply

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
)

// Result describes the work so far. failure is the error that has ended it, or nil.
func (s *Set) Result(failure error) *api.ApplyResult {
	r := &api.ApplyResult{
		Set: s.options.Set, Applied: s.applied, Release: s.release, Warnings: s.messages(s.o.transcript()),
		Problems: []api.FileMessage{}, Report: []api.ReportLine{}, Jobs: []api.JobFile{}, Steps: []api.ApplyStep{},
	}
	for _, n := range s.bundle.Notes {
		line := api.ReportLine{File: s.relative(n.File), Line: n.Line, Object: n.Object, Verdict: string(n.Verdict), Text: s.relative(n.Text)}
		r.Report = append(r.Report, line)
		if n.Verdict == convert.Refused && !s.options.Force {
			r.Problems = append(r.Problems, api.FileMessage{File: line.File, Line: line.Line, Message: line.Text})
		}
	}
	if failure != nil {
		r.Problems = append(r.Problems, s.messages(failure.Error())...)
	}
	for _, part := range s.parts() {
		for _, l := range slices.Concat(part.bundle.jobs, part.bundle.declared) {
			r.Jobs = append(r.Jobs, api.JobFile{Namespace: l.Job.Namespace, ID: l.Job.ID, HCL: s.shownSource(l)})
		}
		for _, p := range part.bundle.Policies {
			r.Policies = append(r.Policies, &p.Policy)
		}
	}
	for _, st := range s.shown {
		out := api.ApplyStep{Verb: string(st.Verb), Kind: st.kind, Namespace: st.namespace, Name: st.name, Note: st.note(), Keys: st.Diff, Done: st.done}
		out.Fields, out.Job = st.fields, st.JobDiff
		if st.Verb == VerbKeep {
			out.Verb = string(VerbUnchanged)
		}
		if s.options.DryRun {
			out.Plan = st.Plan
		}
		r.Steps = append(r.Steps, out)
	}
	r.Effects, r.Digest, r.Held = s.Effects(), s.digest, s.needsPerson()
	if s.bundle.set != nil {
		r.SetBlock = s.bundle.set.Key
	}
	if s.begun != nil {
		r.Deploys, r.Unfinished = s.begun.Deploys, s.begun.Unfinished
		r.Releases, r.Problems = s.begun.Releases, append(r.Problems, s.messages(strings.Join(s.begun.Unmet, "\n"))...)
	}
	return r
}

// relative strips the upload's directory from the file paths in a text.
func (s *Set) relative(text string) string {
	if s.options.upload == nil {
		return text
	}
	dir, _ := os.Getwd() // the process of an upload has one
	return strings.ReplaceAll(text, dir+"/", "")
}

// messages splits parser output into messages with their source positions. Each message begins with FILE:LINE:COLUMN, and may
// be followed by the quoted source line and a pointer into it. The quoted line is dropped, because it may contain a secret.
func (s *Set) messages(text string) []api.FileMessage {
	in := s.options.upload
	names := []string{`[^\s:]+\.\w+`}
	if in != nil && s.options.watch == nil { // that may have too many for a pattern
		names = seq.Map(in.Files, func(f api.UploadedFile) string { return regexp.QuoteMeta(f.Name) })
	}
	place := regexp.MustCompile(`^(` + strings.Join(names, "|") + `)(?::(\d+))?(?:[:,](\d+)[-,\d]*)?: `)
	if in != nil && in.Image != nil { // a position in the generated job file would not help the user
		place = regexp.MustCompile(`^()\S+\.hcl:\d+:\d+()(): `)
	}
	out := []api.FileMessage{}
	lines := strings.Split(s.relative(text), "\n")
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		if i+1 < len(lines) && len(out) > 0 && strings.HasPrefix(line, "  ") && strings.HasPrefix(strings.TrimSpace(lines[i+1]), "^") {
			i++
			if hint := strings.TrimLeft(lines[i], " \t^"); hint != "" {
				out[len(out)-1].Message += " (" + hint + ")"
			}
			continue
		}
		m := api.FileMessage{Message: strings.TrimSpace(line)}
		if at := place.FindStringSubmatch(line); at != nil {
			m.File, m.Message = at[1], line[len(at[0]):]
			m.Line, _ = strconv.Atoi(at[2]) // 0 if there is none
			m.Column, _ = strconv.Atoi(at[3])
		}
		if m.Message != "" && m.Message != NothingChanged {
			out = append(out, m)
		}
	}
	return out
}
