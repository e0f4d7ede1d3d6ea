package model

import "reflect"

// Copy returns a deep copy: it shares nothing that can be changed.
func (j *Job) Copy() *Job { return deepCopy(j) }

// Copy returns a deep copy.
func (g *TaskGroup) Copy() *TaskGroup { return deepCopy(g) }

// Copy returns a deep copy.
func (t *Task) Copy() *Task { return deepCopy(t) }

// Copy returns a deep copy.
func (r *Resources) Copy() *Resources { return deepCopy(r) }

// Copy returns a deep copy.
func (n *NetworkResource) Copy() *NetworkResource { return deepCopy(n) }

// deepCopy copies a part of a job by reflection, so that a new field cannot be forgotten. It preserves the difference between
// nil and empty slices and maps.
func deepCopy[T any](p *T) *T {
	unshare(reflect.ValueOf(&p).Elem())
	return p
}

// unshare replaces everything that v refers to with a copy. v must be settable.
func unshare(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); field.CanSet() {
				unshare(field)
			}
		}
	case kind == reflect.Pointer && !v.IsNil():
		v.Set(copyValue(v.Elem()).Addr())
	case kind == reflect.Interface && !v.IsNil():
		v.Set(copyValue(v.Elem()))
	case kind == reflect.Slice && !v.IsNil():
		list := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(list, v)
		for i := range list.Len() {
			unshare(list.Index(i))
		}
		v.Set(list)
	case kind == reflect.Map && !v.IsNil():
		dict := reflect.MakeMapWithSize(v.Type(), v.Len())
		for entry := v.MapRange(); entry.Next(); {
			dict.SetMapIndex(entry.Key(), copyValue(entry.Value()))
		}
		v.Set(dict)
	}
}

// copyValue returns an addressable deep copy of v.
func copyValue(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	unshare(c)
	return c
}

// copyPtr returns a shallow copy of what p points to, or nil.
func copyPtr[T any](p *T) *T {
	if p == nil {
		return nil
	}
	return new(*p)
}
