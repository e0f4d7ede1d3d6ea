package network

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/steppe-project/steppe/internal/seq"
)

// request holds the network settings from a container's config.
type request struct {
	mode   string
	labels []string       // labels of the ports that it publishes
	inside map[string]int // container ports from port_map, by label
}

// readRequest parses network_mode, ports and port_map from a task's config. Depending on the job's format, a block
// may be a map or a list of maps, and a number may be a string.
func readRequest(config map[string]any) (*request, error) {
	w := &request{inside: map[string]int{}}
	if mode, set := config["network_mode"]; set {
		w.mode = fmt.Sprint(mode)
	}
	list, err := elements(config["ports"])
	if err != nil {
		return nil, fmt.Errorf("ports: %w", err)
	}
	for _, v := range list {
		w.labels = append(w.labels, fmt.Sprint(v))
	}
	blocks, err := elements(config["port_map"])
	if err != nil {
		return nil, fmt.Errorf("port_map: %w", err)
	}
	for _, b := range blocks {
		m, ok := b.(map[string]any)
		if !ok {
			return nil, fmt.Errorf("port_map: write it as a block of labels and ports, such as { http = 80 }")
		}
		for _, label := range seq.SortedKeys(m) {
			port, err := number(m[label])
			if err != nil || port < 1 || port > 65535 {
				return nil, fmt.Errorf("port_map: %s = %v is not a port", label, m[label])
			}
			w.inside[label] = port
			seq.AddOnce(&w.labels, label)
		}
	}
	return w, nil
}

// elements returns the elements of a list, treating a single map or string as a list of one.
func elements(v any) ([]any, error) {
	switch v := v.(type) {
	case nil:
		return nil, nil
	case []any:
		return v, nil
	case []string:
		return seq.Map(v, func(text string) any { return text }), nil
	case []map[string]any:
		return seq.Map(v, func(block map[string]any) any { return block }), nil
	case map[string]any, string:
		return []any{v}, nil
	}
	return nil, fmt.Errorf("%v is not a list", v)
}

func number(v any) (int, error) {
	switch v := v.(type) {
	case int:
		return v, nil
	case int64:
		return int(v), nil
	case uint64:
		return int(v), nil
	case float64:
		if v == float64(int(v)) {
			return int(v), nil
		}
	case json.Number:
		return strconv.Atoi(v.String())
	case string:
		return strconv.Atoi(v)
	}
	return 0, fmt.Errorf("%v is not a number", v)
}
