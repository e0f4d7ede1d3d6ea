package logship

import (
	"bytes"
	"encoding/json"
	"maps"
	"regexp"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

const (
	jsonType     = "application/json"
	protobufType = "application/x-protobuf"
)

// encoder returns the body of a request.
type encoder func([]chunk) (body []byte, contentType string, err error)

func jsonBody(value any) ([]byte, string, error) {
	var body bytes.Buffer
	enc := json.NewEncoder(&body)
	enc.SetEscapeHTML(false)
	err := enc.Encode(value)
	return body.Bytes(), jsonType, err
}

type lokiPush struct {
	Streams []lokiStream `json:"streams"`
}

type lokiStream struct {
	Labels map[string]string `json:"stream"`
	Values [][]any           `json:"values"` // nanoseconds, text, and perhaps structured metadata
}

// lokiBody encodes a batch for Loki. It keeps the allocation out of the labels, because each new value would count against
// Loki's stream limit.
func lokiBody(batch []chunk) ([]byte, string, error) {
	var push lokiPush
	for _, c := range batch {
		s := lokiStream{Labels: maps.Clone(c.labels), Values: make([][]any, len(c.lines))}
		metadata := &lokiMetadata{c.labels["alloc"]}
		fields := 2
		if !c.fallback {
			delete(s.Labels, "alloc")
			fields++
		}
		for i, line := range c.lines {
			s.Values[i] = []any{strconv.FormatInt(line.Time, 10), text(line.Text), metadata}[:fields]
		}
		push.Streams = append(push.Streams, s)
	}
	return jsonBody(push)
}

type lokiMetadata struct {
	Alloc string `json:"alloc"`
}

// When Loki drops some lines of a request, it reports that only as free text, even at its OTLP endpoint. These patterns parse that text.
var (
	// lokiInvalid matches Loki's errors about lines that are too old, too new or too long.
	lokiInvalid = lazy.Regexp(`(?:(\d+) errors like: )?(?:entry for stream '.*?' has timestamp too (?:old|new)|[Mm]ax entry size '\d+' bytes exceeded)`)
	lokiLabels  = lazy.Regexp(`\{(?:\w+="(?:[^"\\]|\\.)*"(?:, )?)+\}`)
	// lokiBehind matches Loki's errors about lines that are too far behind the newest line of their stream.
	lokiBehind = lazy.Regexp(`total ignored: (\d+) out of`)
)

// lokiNoMetadata is Loki's error when structured metadata is disabled. All lines were then dropped, even if the response names
// only some as having a bad time or length.
const lokiNoMetadata = "includes structured metadata, but this feature is disallowed"

// countLines adds up the numbers in the matches of a pattern. A match without a number is one line.
func countLines(pattern *regexp.Regexp, answer []byte) (sum int) {
	for _, match := range pattern.FindAllSubmatch(answer, -1) {
		n, _ := strconv.ParseUint(string(match[1]), 10, 24)
		sum += max(int(n), 1)
	}
	return sum
}

type otlpExport struct {
	ResourceLogs []otlpResourceLogs `json:"resourceLogs"`
}

type otlpResourceLogs struct {
	Resource  otlpResource `json:"resource"`
	ScopeLogs []otlpScope  `json:"scopeLogs"`
}

type otlpResource struct {
	Attributes []otlpAttribute `json:"attributes"`
}

type otlpScope struct {
	LogRecords []otlpRecord `json:"logRecords"`
}

type otlpRecord struct {
	Time int64     `json:"timeUnixNano,string"`
	Body otlpValue `json:"body"`
}

type otlpAttribute struct {
	Key   string    `json:"key"`
	Value otlpValue `json:"value"`
}

type otlpValue struct {
	String string `json:"stringValue"`
}

// otlpNames lists the labels that are repeated under OpenTelemetry's names, by which backends group logs.
var otlpNames = map[string]string{"job": "service.name", "namespace": "service.namespace", "alloc": "service.instance.id", "node": "host.name"}

func otlpBody(batch []chunk) ([]byte, string, error) {
	var export otlpExport
	for _, c := range batch {
		var attributes []otlpAttribute
		for _, name := range seq.SortedKeys(c.labels) {
			value := otlpValue{c.labels[name]}
			attributes = append(attributes, otlpAttribute{name, value})
			if standard := otlpNames[name]; standard != "" {
				attributes = append(attributes, otlpAttribute{standard, value})
			}
		}
		records := make([]otlpRecord, len(c.lines))
		for i, line := range c.lines {
			records[i] = otlpRecord{line.Time, otlpValue{text(line.Text)}}
		}
		export.ResourceLogs = append(export.ResourceLogs, otlpResourceLogs{otlpResource{attributes}, []otlpScope{{records}}})
	}
	if batch[0].fallback {
		return jsonBody(export)
	}
	return export.protobuf(), protobufType, nil
}

// Field numbers of OpenTelemetry's protobuf messages and of google.rpc.Status. The generated packages are not used, because
// they would register their types at the start of each of an agent's processes.
const (
	exportResourceLogs              = 1
	logsResource, logsScope         = 1, 2
	resourceAttributes              = 1
	attributeKey, attributeValue    = 1, 2
	valueString                     = 1
	scopeRecords                    = 2
	recordTime, recordBody          = 1, 5
	responsePartial                 = 1
	partialRejected, partialMessage = 1, 2
	statusMessage                   = 2
)

func appendField(b []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), value)
}

func (v otlpValue) protobuf() []byte { return appendField(nil, valueString, []byte(v.String)) }

func (e otlpExport) protobuf() (out []byte) {
	for _, logs := range e.ResourceLogs {
		var resource, scope, record []byte
		for _, a := range logs.Resource.Attributes {
			key := appendField(nil, attributeKey, []byte(a.Key))
			resource = appendField(resource, resourceAttributes, appendField(key, attributeValue, a.Value.protobuf()))
		}
		for _, r := range logs.ScopeLogs[0].LogRecords {
			record = protowire.AppendTag(record[:0], recordTime, protowire.Fixed64Type)
			record = protowire.AppendFixed64(record, uint64(r.Time))
			record = appendField(record, recordBody, r.Body.protobuf())
			scope = appendField(scope, scopeRecords, record)
		}
		out = appendField(out, exportResourceLogs, appendField(appendField(nil, logsResource, resource), logsScope, scope))
	}
	return out
}

// protoField returns the value of a field in a protobuf message, or nil. Numbers are returned in their wire encoding.
func protoField(message []byte, wanted protowire.Number) []byte {
	for {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == wanted {
			value := message[protowire.SizeTag(number):size]
			if kind == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			return value
		}
		message = message[size:]
	}
}

// partialSuccess returns the number of lines that a successful OTLP response reports as rejected, and the reason.
func partialSuccess(answer []byte, protobuf bool) (rejected int, reason []byte) {
	if protobuf {
		partial := protoField(answer, responsePartial)
		n, _ := protowire.ConsumeVarint(protoField(partial, partialRejected)) // absent if nothing was rejected
		return int(n), protoField(partial, partialMessage)
	}
	var response struct {
		PartialSuccess struct{ RejectedLogRecords json.Number }
	}
	if json.Unmarshal(answer, &response) == nil {
		rejected, _ = strconv.Atoi(response.PartialSuccess.RejectedLogRecords.String())
	}
	return rejected, answer
}
