package jsontree

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Patches are applied to decoded trees. The usual library works on JSON text, which it copies for each level of nesting, and
// takes quadratic time in the keys of an object.

// Errors that Patch returns if the patch itself is invalid.
var (
	ErrOperation = errors.New("each operation of a JSON patch needs a known op, a path, and the value or from that its op takes")
	ErrCopies    = errors.New("the patch copies too much")
)

var errNoValue = errors.New("there is no such value")

// Merge applies a JSON merge patch (RFC 7386). It changes target.
func Merge(target, patch any) any {
	changes, ok := patch.(Map)
	if !ok {
		return patch
	}
	object := At(target)
	if object == nil {
		object = Map{}
	}
	for key, change := range changes {
		if change == nil {
			delete(object, key)
		} else {
			object[key] = Merge(object[key], change)
		}
	}
	return object
}

// Patch applies a JSON patch (RFC 6902), with a limit on the bytes that it may copy. It modifies both the document and the
// patch. Its errors never quote a value.
func Patch(target any, operations []any, copyBytes int) (any, error) {
	p := &patcher{root: Map{"": target}, copyBytes: copyBytes}
	for i, item := range operations {
		if err := p.apply(At(item)); err != nil {
			return nil, fmt.Errorf("operation %d, at %.200q: %w", i+1, At(item)["path"], err)
		}
	}
	if deeper(p.root[""], maxDepth) {
		return nil, errDeep
	}
	return p.root[""], nil
}

type patcher struct {
	root      Map // holds the document under "", the first segment of every JSON pointer
	copyBytes int
}

func (p *patcher) apply(operation Map) error {
	path, err := pointer(operation["path"])
	if err != nil {
		return err
	}
	op, _ := operation["op"].(string)
	value, hasValue := operation["value"]
	switch {
	case op == "add" && hasValue:
		return p.add(path, value)
	case op == "remove":
		return p.remove(path)
	case op == "replace" && hasValue:
		return p.replace(path, value)
	case op == "test":
		have, _ := p.get(path)             // as in Kubernetes, a missing value equals null
		want, _, _ := Parse(Encode(value)) // the round trip normalizes numbers, such as 1.0 to 1
		if !reflect.DeepEqual(have, want) && !reflect.DeepEqual(have, value) {
			return errors.New("the test failed")
		}
		return nil
	case op == "move", op == "copy":
		if value, err = p.take(operation["from"], op == "move"); err != nil {
			return err
		}
		return p.add(path, value)
	}
	return ErrOperation
}

// take removes or copies a value.
func (p *patcher) take(from any, moves bool) (any, error) {
	path, err := pointer(from)
	if err != nil {
		return nil, err
	}
	value, found := p.get(path)
	switch {
	case !found:
		return nil, fmt.Errorf("from %.200q: %w", from, errNoValue)
	case moves:
		return value, p.remove(path)
	case deeper(value, maxDepth):
		return nil, errDeep
	}
	text := Encode(value)
	p.copyBytes -= len(text)
	if p.copyBytes < 0 {
		return nil, ErrCopies
	}
	value, _, err = Parse(text)
	return value, err
}

func pointer(value any) ([]string, error) {
	text, ok := value.(string)
	if !ok || text != "" && text[0] != '/' {
		return nil, ErrOperation
	}
	if strings.Count(text, "/") > maxDepth {
		return nil, errDeep
	}
	path := strings.Split(text, "/")
	for i, key := range path {
		path[i] = strings.ReplaceAll(strings.ReplaceAll(key, "~1", "/"), "~0", "~")
	}
	return path, nil
}

// position parses a list index of a JSON patch, which must be below n. As in Kubernetes, a negative index counts from the end.
func position(key string, n int) (int, bool) {
	i, err := strconv.Atoi(key)
	if i < 0 {
		i += n
	}
	return i, err == nil && i >= 0 && i < n
}

func (p *patcher) get(path []string) (value any, found bool) {
	value = p.root
	for _, key := range path {
		list, _ := value.([]any)
		if i, ok := position(key, len(list)); ok {
			value = list[i]
		} else if value, ok = At(value)[key]; !ok {
			return nil, false
		}
	}
	return value, true
}

// parent returns the object or the list that a path leads into, if there is one, and the path's last key.
func (p *patcher) parent(path []string) (object Map, list []any, key string) {
	value, _ := p.get(path[:len(path)-1])
	list, _ = value.([]any)
	return At(value), list, path[len(path)-1]
}

// replace implements the replace operation. As in Kubernetes, it also sets a key that does not exist yet.
func (p *patcher) replace(path []string, value any) error {
	object, list, key := p.parent(path)
	switch i, ok := position(key, len(list)); {
	case ok:
		list[i] = value
	case object != nil:
		object[key] = value
	default:
		return errNoValue
	}
	return nil
}

func (p *patcher) add(path []string, value any) error {
	_, list, key := p.parent(path)
	if list == nil {
		return p.replace(path, value)
	}
	i, ok := position(key, len(list)+1)
	if key == "-" {
		i = len(list)
	} else if !ok {
		return errNoValue
	}
	return p.replace(path[:len(path)-1], slices.Insert(list, i, value))
}

func (p *patcher) remove(path []string) error {
	object, list, key := p.parent(path)
	if i, ok := position(key, len(list)); ok {
		return p.replace(path[:len(path)-1], slices.Delete(list, i, i+1))
	}
	if _, ok := object[key]; !ok {
		return errNoValue
	}
	delete(object, key)
	return nil
}

// deeper reports whether a tree is nested more deeply than the given number of levels.
func deeper(value any, levels int) bool {
	switch v := value.(type) {
	case Map:
		for _, field := range v {
			if levels == 0 || deeper(field, levels-1) {
				return true
			}
		}
		return levels == 0
	case []any:
		return levels == 0 || slices.ContainsFunc(v, func(item any) bool { return deeper(item, levels-1) })
	}
	return false
}
