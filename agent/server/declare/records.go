package declare

// This file makes the records of a change: which set each object is in, its sealed texts, and the text of its file.

import (
	"cmp"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
)

// record returns what the cluster remembers of an object, which may be nothing.
func (s *stage) record(key kinds.Key) *kinds.Record {
	return cmp.Or(s.base.Declared(key), &kinds.Record{Key: key})
}

// conclude adds an object's step, and begins its record.
func (c *change) conclude(d *declaration, step kinds.Step) error {
	if c.Edit != nil {
		c.result.Steps = append(c.result.Steps, step)
		return nil
	}
	had := c.record(d.Key).Set
	isForeign := had != kinds.Key{} && had != c.Set && step.Verb != kinds.Create && !c.Force
	if isForeign && step.Verb.Changes() {
		return final{c.ownedBy(had)}
	}
	d.record, d.changes = nil, step.Verb.Changes()
	if !isForeign && step.Verb != kinds.Differs && rows[d.Kind].writes(c.who, d.Key) == nil {
		d.record = &kinds.Record{Key: d.Key, Set: had}
		if d.changes || c.mayApplySet() {
			d.record.Set = c.Set
		}
		step.Joins = d.record.Set != had && c.Set != kinds.Key{}
	}
	c.result.Steps = append(c.result.Steps, step)
	return nil
}

func (c *change) mayApplySet() bool { return msg.JobRegister.Needs.Allows(c.who, c.Set.Namespace) }

func (c *change) ownedBy(set kinds.Key) error {
	name := "another set"
	if c.mayReadJobs(set.Namespace) {
		name = "the " + set.String()
	}
	return conflict("it belongs to %s: %s, or take it over with -force", name, errtext.OfAnotherSet)
}

var lineOfBlock = lazy.Regexp(`:(\d+)$`)

// place returns the path of a block's file, and the line at which it begins.
func (d *declaration) place() (path string, line int) {
	match := lineOfBlock().FindStringSubmatch(d.from)
	if match == nil {
		return d.from, 1
	}
	line, _ = strconv.Atoi(match[1]) // one that is out of range finds no secret
	return strings.TrimSuffix(d.from, match[0]), line
}

// addRecords completes the records that conclude has begun, and adds those that differ to the change.
func (c *change) addRecords() error {
	all := c.blocks()
	if c.SetFrom != "" && c.Set != (kinds.Key{}) && c.mayApplySet() {
		all = append(all, &declaration{Key: c.Set, from: c.SetFrom, record: &kinds.Record{Key: c.Set}})
	}
	files, blocks := map[string]kinds.File{}, map[string][]*declaration{}
	for _, f := range c.request.Files {
		files[f.From] = f
	}
	for _, d := range all {
		path, _ := d.place()
		blocks[path] = append(blocks[path], d)
	}
	if err := inParallel(seq.SortedKeys(blocks), func(path string) error { return c.recordFile(files[path], blocks[path]) }); err != nil {
		return err
	}
	for _, d := range all {
		if d.record != nil {
			c.keep(d.record)
		}
	}
	return nil
}

// keep adds a record to the change, unless the cluster has it.
func (c *change) keep(record *kinds.Record) {
	if !reflect.DeepEqual(record, c.record(record.Key)) {
		c.put = append(c.put, *record)
	}
}

// recordFile completes the records of one file's blocks. The file is empty if the request lacks it.
func (c *change) recordFile(f kinds.File, blocks []*declaration) error {
	lineOf := func(d *declaration) int {
		_, line := d.place()
		return line
	}
	slices.SortStableFunc(blocks, func(a, b *declaration) int { return cmp.Compare(lineOf(a), lineOf(b)) })
	lines := strings.SplitAfter(strings.ReplaceAll(f.Text, "\r\n", "\n"), "\n")
	isStored, secrets := f.Text != "" && !slices.ContainsFunc(blocks, func(d *declaration) bool { return d.record == nil }), []string(nil)
	for i, d := range blocks {
		if d.record == nil {
			continue
		}
		s, end := c.sealerOf(d), len(lines)
		if i+1 < len(blocks) {
			end = min(end, max(lineOf(blocks[i+1])-1, 0))
		}
		isStored = isStored && s.sealLines(lines[min(max(lineOf(d)-1, 0), end):end], d.inClear)
		if s.err != nil {
			return s.err
		}
		d.record.File, d.record.Sealed, secrets = f.Name, slices.Sorted(maps.Values(s.texts)), append(secrets, d.inClear...)
		if c.hasRecordedTexts(d) {
			d.record.Sealed = c.record(d.Key).Sealed
		}
	}
	if text := cleaned(strings.Join(lines, ""), secrets); isStored && text != "" {
		blocks[0].record.Text, blocks[0].record.Blocks = text, seq.Map(blocks, func(d *declaration) kinds.Key { return d.Key })
	}
	return nil
}

// hasRecordedTexts reports whether a block has no secret but the sealed ones of its record, so that those need not be opened again.
func (c *change) hasRecordedTexts(d *declaration) bool {
	recorded := c.record(d.Key).Sealed
	return !seq.Any(maps.Values(d.secrets), func(text string) bool { return !slices.Contains(recorded, text) })
}

// sealerOf returns a sealer with the texts of a block, and with the earlier ones of the values that its object still has.
func (c *change) sealerOf(d *declaration) *sealer {
	texts := map[string]string{}
	if !c.hasRecordedTexts(d) {
		texts = c.remembered(d.Key)
		maps.DeleteFunc(texts, func(value, _ string) bool { return d.changes && d.secrets[value] == "" })
	}
	for value, text := range d.secrets {
		if text != value {
			texts[value] = text
		}
	}
	return c.newSealer(d.Key, texts)
}

// beginsBlock matches the lines that name an object, in which a secret's value may stand by chance.
var beginsBlock = lazy.Regexp(`^\s*(namespace\s*=[^{]*|[^=]*\{\s*)$`)

// sealLines seals the secrets that the lines of a block have in clear. It reports false if one is not written out there.
func (s *sealer) sealLines(lines, secrets []string) (isSealed bool) {
	clear(s.used)
	for i, line := range lines {
		var spans []apps.Span
		for _, value := range seq.Select(secrets, func(value string) bool { return strings.Contains(line, value) && !beginsBlock().MatchString(line) }) {
			spans = append(spans, literals(line, value)...)
		}
		lines[i] = kinds.ReplaceSpans(line, spans, s.seal)
	}
	return !slices.ContainsFunc(secrets, func(value string) bool { return s.used[value] == "" })
}

// literals returns the places of a value in a line. A short one counts only as all that an attribute has.
func literals(line, value string) (spans []apps.Span) {
	if len(value) >= kinds.ShortestKnown {
		return kinds.Copies(line, value)
	}
	for _, s := range kinds.SpansOf(line, `"`+value+`"`) {
		if strings.HasSuffix(strings.TrimSpace(line[:s.Start]), "=") {
			spans = append(spans, apps.Span{Start: s.Start + 1, End: s.End - 1})
		}
	}
	return spans
}

// comments matches those that are no prose, such as a line that was commented out.
var comments = lazy.Regexp(`(?m)^[ \t]*(#|//).*(=|://).*`)

// cleaned returns the text of a file without the secrets in its comments, or "" if one of the given ones is anywhere else.
func cleaned(text string, secrets []string) string {
	const shortest = 8 // a shorter one is more often the name of something
	text = comments().ReplaceAllStringFunc(text, func(line string) string { return kinds.Value{Text: line}.Masked(nil) })
	long := seq.Map(seq.Select(secrets, func(value string) bool { return len(value) >= shortest }), regexp.QuoteMeta)
	if len(long) == 0 {
		return text
	}
	if anySecret, err := regexp.Compile(strings.Join(long, "|")); err != nil || anySecret.MatchString(text) {
		return ""
	}
	return text
}
