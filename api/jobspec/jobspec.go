package jobspec

import (
	"bytes"
	"cmp"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"golang.org/x/text/unicode/norm"

	"github.com/steppe-project/steppe/internal/hclmeter"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// Options of Parse.
type Options struct {
	// Vars are name=value pairs, as given with -var. The order of precedence is Vars, VarFiles, Env, then
	// defaults.
	Vars []string
	// VarFiles are files of name = value, in the order given; HCL, or JSON
	// when they start with "{".
	VarFiles []Source
	// Env is the environment, as os.Environ gives it: STEPPE_VAR_name and
	// NOMAD_VAR_name set variables. nil = none.
	Env []string
	// AllowFS lets file() and its like read files, relative to the job file's
	// directory. Never for a file that came over the network.
	AllowFS bool
	// Pure refuses the functions that may give another value elsewhere, even where they are not called.
	Pure bool
	// Strict makes it an error, instead of a warning, to give a value for an undeclared variable. Such values in Env are always ignored.
	Strict bool
	// Calling, if set, receives the function call being evaluated, such as "join() at web.hcl:4:9", and "" between
	// calls. A caller that times out can name the call in its error.
	Calling func(call string)
}

// Source is a file's content, with the name to use in error messages.
type Source struct {
	Name string
	Data []byte
}

// File is a parsed job file.
type File struct {
	// Job has its defaults, but is not yet canonical nor validated.
	Job *model.Job
	// Positions maps the paths in validation problems to locations in the file.
	Positions Positions
	// Warnings describe things that look like mistakes but are valid.
	Warnings []string
}

// Parse reads a job file in HCL or HCL-JSON. Its error (model.CodeInvalid) lists every problem as file:line:col:
// message, with the source line and a marker. filename, which defaults to "input", appears in those messages and
// is the base for relative paths. No file is read unless opts.AllowFS is set.
func Parse(filename string, src []byte, opts Options) (*File, error) {
	filename = cmp.Or(filename, "input")
	p := newParser(filename, opts)
	body, ok := p.parse(Source{filename, src}, fileShape)
	if !ok {
		return nil, p.diags.err(p.sources)
	}
	jobs := p.top(body, []string{kinds.KindJob})
	for _, b := range jobs[min(1, len(jobs)):] {
		p.diags.add(header(b), "steppe apply takes several", "a file holds one job; the first is in line %d", jobs[0].TypeRange.Start.Line)
	}
	if len(jobs) == 0 && !p.diags.failed() {
		p.diags.add(body.EndRange, `write job "name" { ... }`, "the file holds no job block")
	}
	ctx := p.context(opts)
	if len(jobs) == 0 {
		return nil, p.diags.err(p.sources)
	}
	d := p.newDecoder()
	built := p.job(d, instanceOf(jobs[0], ctx))
	if p.diags.failed() {
		return nil, p.diags.err(p.sources)
	}
	return &File{Job: built, Positions: d.positions, Warnings: p.warnings}, nil
}

// parse makes the syntax tree of a text.
func (v *variables) parse(src Source, shape *jsonShape) (*hclsyntax.Body, bool) {
	if len(src.Data) > MaxSourceBytes {
		v.diags.add(hcl.Range{Filename: src.Name}, "", "the file is %d bytes long; at most %d are accepted", len(src.Data), MaxSourceBytes)
		return nil, false
	}
	text, err := textfile.Decode(src.Name, src.Data)
	if err != nil {
		v.diags.add(hcl.Range{}, "", "%v", err)
		return nil, false
	}
	src.Data = hclmeter.EndHeredoc(text)
	v.sources.text[src.Name] = src.Data
	if textfile.IsJSON(src.Data) {
		return v.jsonBody(src, shape)
	}
	tokens, ok := v.tokens(src.Data, src.Name, hclsyntax.LexConfig)
	if !ok {
		return nil, false
	}
	for _, t := range tokens {
		if t.Type != hclsyntax.TokenComment && !norm.NFC.IsNormal(t.Bytes) {
			v.warn(t.Range, "HCL changes this text to Unicode's composed form (NFC): if its bytes matter, read it from a Steppe variable")
		}
	}
	file, diags := hclmeter.ParseTokens(src.Data, tokens, src.Name, hcl.InitialPos)
	if diags.HasErrors() {
		v.diags.addHCL(textfile.Explain(src.Name, src.Data, diags))
		return nil, false
	}
	return file.Body.(*hclsyntax.Body), true
}

// parser reads the top-level blocks of a file.
type parser struct {
	*variables
	locals *locals
	isPure bool
}

func newParser(filename string, opts Options) *parser {
	e := &evaluator{diags: &diagnostics{}, meter: hclmeter.New()}
	e.meter.Calling = opts.Calling
	vars := &variables{
		evaluator: e, sources: &sources{text: map[string][]byte{}}, byName: map[string]*variable{},
		functions: functions(opts.AllowFS, filepath.Dir(filename)),
	}
	return &parser{vars, &locals{variables: vars, exprs: map[string]*hclsyntax.Attribute{}, values: map[string]cty.Value{}}, opts.Pure}
}

func (p *parser) newDecoder() *decoder {
	return &decoder{evaluator: p.evaluator, positions: Positions{ranges: map[string]hcl.Range{}, aliases: map[string]hcl.Range{}, sources: p.sources}}
}

// top processes the variable and locals blocks, and returns those of the given types.
func (p *parser) top(body *hclsyntax.Body, types []string) (blocks hclsyntax.Blocks) {
	if p.isPure {
		p.checkPure(body)
	}
	known := append(slices.Clone(types), "variable", "variables", "locals")
	for _, name := range sortedByPosition(body.Attributes) {
		a := body.Attributes[name]
		p.diags.add(a.NameRange, "at the top there are "+strings.Join(known, ", ")+" blocks only", "unknown argument %q", name)
	}
	for _, b := range body.Blocks {
		switch {
		case b.Type == "variable":
			p.declare(b)
		case b.Type == "variables":
			p.declareAll(b)
		case b.Type == "locals":
			p.locals.collect(b)
		case slices.Contains(types, b.Type):
			blocks = append(blocks, b)
		case kinds.Named(b.Type) != nil:
			p.diags.add(b.TypeRange, "steppe apply reads it", "the block %q is no part of a job file", b.Type)
		default:
			p.diags.add(b.TypeRange, suggestion(b.Type, known), "unknown block %q", b.Type)
		}
	}
	return blocks
}

// context returns the values of the variables and locals that top has found.
func (p *parser) context(opts Options) *hcl.EvalContext {
	p.given(opts)
	p.locals.vars = p.check()
	return p.locals.evaluate()
}

// job decodes a job block and builds the model from it.
func (p *parser) job(d *decoder, in instance) *model.Job {
	if !d.labelsFit(in, jobBlock()) {
		return nil
	}
	d.positions.set(model.JobPath, in.at)
	tree := d.block(in, jobBlock(), model.JobPath)
	if d.diags.failed() {
		return nil
	}
	arrange(tree)
	job, warnings, err := model.BuildJob(tree)
	if err != nil {
		d.diags.add(in.at, "", "%v", err)
		return nil
	}
	d.warnings = append(d.warnings, warnings...)
	return job
}

// arrange normalizes settings that a job file may write in several places, by moving them to where the model
// expects them.
func arrange(tree map[string]any) {
	label := tree[keyLabel]
	delete(tree, keyLabel)
	for _, key := range []string{"ID", "Name"} {
		if tree[key] == nil {
			tree[key] = label
		}
	}
	groups, _ := tree["TaskGroups"].([]any)
	if tasks, ok := tree[keyTasks].([]any); ok {
		own := seq.Map(tasks, func(t any) any { return map[string]any{"Name": t.(map[string]any)["Name"], "Tasks": []any{t}} })
		groups = append(own, groups...)
	}
	delete(tree, keyTasks)
	for _, g := range groups {
		inherit(g.(map[string]any), tree)
	}
	delete(tree, keyVault)
	delete(tree, keySecret)
	if groups != nil {
		tree["TaskGroups"] = groups
	}
}

// inherit gives tasks that have no vault or secret blocks of their own those of their group, or else those of the job.
func inherit(group, job map[string]any) {
	tasks, _ := group["Tasks"].([]any)
	for inner, key := range map[string]string{keyVault: "Vault", keySecret: "Secrets"} {
		value := group[inner]
		if value == nil {
			value = job[inner]
		}
		delete(group, inner)
		if value == nil {
			continue
		}
		for _, t := range tasks {
			if task := t.(map[string]any); task[key] == nil {
				task[key] = value
			}
		}
	}
}

// ParseJSON reads the JSON form of a job as the API has it, bare or as
// {"Job": {...}}. Warnings name unknown fields.
func ParseJSON(data []byte) (*model.Job, []string, error) {
	if len(data) > model.MaxJobBytes {
		return nil, nil, model.Errorf(model.CodeInvalid, "the job is %d bytes long; at most %d are accepted", len(data), model.MaxJobBytes)
	}
	data, err := textfile.Decode("input", data)
	if err != nil {
		return nil, nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	if _, deep := model.TooDeep(data); deep || model.CountJSON(data).Check() != nil {
		return model.DecodeJob(data) // for its error message, which has the position
	}
	var outer map[string]json.RawMessage
	if json.Unmarshal(data, &outer) != nil {
		return model.DecodeJob(data) // for its error message, which has the position
	}
	inner, wrapped := outer["Job"]
	if !wrapped {
		return model.DecodeJob(data)
	}
	at := bytes.Index(data, inner)
	blank := bytes.Map(func(r rune) rune {
		if r == '\n' {
			return r
		}
		return ' '
	}, data[:at])
	job, warnings, err := model.DecodeJob(append(blank, inner...))
	for _, key := range seq.SortedKeys(outer) {
		if key != "Job" && string(outer[key]) != "null" {
			warnings = append(warnings, "unknown field "+key+" beside Job is ignored")
		}
	}
	return job, warnings, err
}
