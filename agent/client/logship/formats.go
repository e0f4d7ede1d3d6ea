package logship

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
)

type lokiPush struct {
	Streams []lokiStream `json:"streams"`
}

type lokiStream struct {
	Labels map[string]string `json:"stream"`
	Values [][2]string       `json:"values"` // nanoseconds and text
}

func lokiBody(batch []chunk) any {
	var push lokiPush
	for _, c := range batch {
		values := make([][2]string, len(c.lines))
		for i, line := range c.lines {
			values[i] = [2]string{strconv.FormatInt(line.Time, 10), text(line.Text)}
		}
		push.Streams = append(push.Streams, lokiStream{c.labels, values})
	}
	return push
}

// lokiRefused reads the answer with which Loki drops lines that are too old, and keeps the others. It has a
// "total ignored: 1 out of 2" for each stream.
func lokiRefused(status int, answer []byte) int {
	if status != http.StatusBadRequest {
		return 0
	}
	sum := 0
	for _, part := range bytes.Split(answer, []byte("total ignored: "))[1:] {
		number, _, _ := bytes.Cut(part, []byte(" "))
		if n, err := strconv.Atoi(string(number)); err == nil {
			sum += n
		}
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

func otlpBody(batch []chunk) any {
	var export otlpExport
	for _, c := range batch {
		var attributes []otlpAttribute
		for _, name := range slices.Sorted(maps.Keys(c.labels)) {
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
	return export
}

// otlpRefused reads a partial success. Its count may be a string or a number.
func otlpRefused(_ int, answer []byte) int {
	var response struct {
		PartialSuccess struct{ RejectedLogRecords json.Number }
	}
	if json.Unmarshal(answer, &response) != nil {
		return 0
	}
	n, _ := strconv.Atoi(response.PartialSuccess.RejectedLogRecords.String()) // absent if nothing was rejected
	return n
}
