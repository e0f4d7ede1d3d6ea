package httpapi

// This file gives all lists the same parameters.

import (
	"cmp"
	jsonv1 "encoding/json"
	"encoding/json/v2"
	"fmt"
	"hash/crc32"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/listfilter"
	"github.com/steppe-project/steppe/model"
)

// Paging says who applies the parameters of lists to the answer of a GET.
type Paging uint8

const (
	// PagedHere has this agent apply them, if the answer is a list.
	PagedHere Paging = iota
	// PagedByServers is for the lists that can be long, of which the servers read only a page.
	PagedByServers
	// Unpaged refuses them. It is for lists within an object or a stream.
	Unpaged
)

// unknownNamespace says what an empty list does if its namespace does not exist.
type unknownNamespace uint8

const (
	isIgnored unknownNamespace = iota
	isError
	isErrorIfStrict // clients of Nomad expect an empty list
)

// paged marks a list that the servers filter and page.
func (r Route) paged() Route {
	r.Paging = PagedByServers
	return r
}

// unpaged marks a list that always comes whole.
func (r Route) unpaged() Route {
	r.Paging = Unpaged
	return r
}

// ofNamespace marks a list of the objects of a namespace.
func (r Route) ofNamespace(unknown unknownNamespace) Route {
	r.unknownNamespace = unknown
	return r
}

// ListsNamespace reports whether the route lists the objects of a namespace.
func (r Route) ListsNamespace() bool { return r.unknownNamespace != isIgnored }

// list runs the handler of a read, and applies the parameters that the servers do not.
func (q *request) list(h Handler) (any, error) {
	if q.r.Method != http.MethodGet && q.r.Method != http.MethodHead {
		return h(q)
	}
	asked := q.query
	isWhole := asked.Prefix+asked.Filter+asked.NextToken == "" && asked.PerPage == 0 && !asked.Reverse
	if q.route.Paging == Unpaged && !isWhole {
		return nil, bad("%s takes none of prefix, filter, per_page, next_token and reverse: its own parameters are in the manual of the API", q.route.Path)
	}
	if q.route.Paging == PagedHere { // some servers also know the prefix, and then read less
		q.query.Filter, q.query.NextToken, q.query.PerPage, q.query.Reverse = "", "", 0, false
	}
	out, err := h(q)
	if err != nil {
		return nil, err
	}
	rows := reflect.ValueOf(out)
	isList := rows.Kind() == reflect.Slice && rows.Type().Elem().Kind() != reflect.Uint8
	needsNamespace := q.route.unknownNamespace == isError || q.route.unknownNamespace == isErrorIfStrict && q.strict()
	hasRows := isList && rows.Len() > 0 // the trash and the backups outlast their namespace
	if needsNamespace && !hasRows && !q.isOfCluster && q.lacksNamespace() {
		return nil, model.Errorf(model.CodeNotFound, "namespace %.128q does not exist: see steppe namespace list", asked.Namespace)
	}
	if q.route.Paging != PagedHere || !isList || isWhole {
		return out, nil
	}
	page, next, err := pageOf(rows, &asked)
	if next != "" {
		q.w.Header().Set(nextTokenHeader, next)
	}
	return page, err
}

// lacksNamespace asks the servers whether the request's namespace does not exist.
func (q *request) lacksNamespace() bool {
	name := q.query.Namespace
	if name == "" || name == model.DefaultNamespace || name == model.AllNamespaces {
		return false
	}
	o := msg.QueryOptions{Region: q.query.Region, Namespace: name, AuthToken: q.query.AuthToken, Stale: q.query.Stale, Prefix: name, PerPage: 1}
	out, _ := call(q, &msg.Namespaces, &msg.StatusRequest{QueryOptions: o}) // then the empty list stands
	return out.LacksOwn
}

// pageOf returns the rows that the options ask for, and the token of the next page.
func pageOf(list reflect.Value, o *msg.QueryOptions) (page []any, next string, err error) {
	filter, err := listfilter.New(o.Filter)
	if err != nil {
		return nil, "", err
	}
	rows := make([]reflect.Value, list.Len())
	for i := range rows {
		rows[i] = list.Index(i)
	}
	if o.Reverse {
		slices.Reverse(rows)
	}
	from, err := positionOf(rows, o.NextToken)
	if err != nil {
		return nil, "", err
	}
	page = []any{}
	for i := from; i < len(rows); i++ {
		switch isSelected, err := selects(rows[i], o.Prefix, filter); {
		case err != nil:
			return nil, "", err
		case !isSelected:
		case o.PerPage > 0 && len(page) == o.PerPage:
			return page, strconv.Itoa(i) + "." + keyOf(rows[i]), nil
		default:
			page = append(page, rows[i].Interface())
		}
	}
	return page, "", nil
}

// positionOf finds the row at which a page begins. A token has the row's position and key, since rows may have come or gone before it.
func positionOf(rows []reflect.Value, token string) (int, error) {
	if token == "" {
		return 0, nil
	}
	number, key, hasKey := strings.Cut(token, ".")
	at, err := strconv.Atoi(number)
	if err != nil || at < 0 || !hasKey {
		return 0, bad("next_token %.100q: not a token of this list", token)
	}
	if at < len(rows) && keyOf(rows[at]) == key {
		return at, nil
	}
	if at = slices.IndexFunc(rows, func(row reflect.Value) bool { return keyOf(row) == key }); at < 0 {
		return 0, model.Errorf(model.CodeConflict, "the first row of this page is gone: read the list again from its beginning")
	}
	return at, nil
}

// nameFields are the fields with which a prefix is compared: the first that a row has.
var nameFields = []string{"ID", "Name", "App", "Path"}

func keyOf(row reflect.Value) string {
	key, _ := nameOf(row)
	for _, name := range []string{"Namespace", "Kind", "App", "Number", "JobID", "Group"} {
		if f := fieldOf(row, name); f.IsValid() {
			key += fmt.Sprint("/", f)
		}
	}
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(key)))
}

func nameOf(row reflect.Value) (name string, hasName bool) {
	if row = contentOf(row); row.Kind() == reflect.String {
		return row.String(), true
	}
	for _, name := range nameFields {
		if f := fieldOf(row, name); f.Kind() == reflect.String {
			return f.String(), true
		}
	}
	return "", false
}

func contentOf(row reflect.Value) reflect.Value {
	for row.Kind() == reflect.Pointer || row.Kind() == reflect.Interface {
		row = row.Elem()
	}
	return row
}

// fieldOf returns a field of a row, or the zero Value.
func fieldOf(row reflect.Value, name string) (value reflect.Value) {
	if row = contentOf(row); row.Kind() == reflect.Struct {
		if f, exists := row.Type().FieldByName(name); exists {
			value, _ = row.FieldByIndexErr(f.Index) // it is within a nil pointer
		}
	}
	return value
}

func selects(row reflect.Value, prefix string, filter *listfilter.Filter) (bool, error) {
	name, hasName := nameOf(row)
	switch {
	case prefix != "" && !hasName:
		return false, bad("the rows of this list have no ID or name for prefix: use filter")
	case !strings.HasPrefix(name, prefix):
		return false, nil
	case filter == nil:
		return true, nil
	}
	fields, err := shownFields(row)
	if err != nil {
		return false, err
	}
	for _, path := range filter.Selectors { // within JSON, the evaluator takes a mistyped field for one that is left out
		if !hasPath(contentOf(row).Type(), path) {
			return false, bad("the rows of this list have no field %.100q", strings.Join(path, "."))
		}
	}
	return filter.Matches(fields)
}

// hasPath reports whether the JSON of a type may have a value at a path.
func hasPath(t reflect.Type, path []string) bool {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if len(path) == 0 || t.Kind() != reflect.Struct {
		return true
	}
	return slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		return f.IsExported() && cmp.Or(name, f.Name) == path[0] && hasPath(f.Type, path[1:])
	})
}

// shownFields returns a row as its JSON has it, so that a filter cannot ask about the fields that an answer withholds.
func shownFields(row reflect.Value) (map[string]any, error) {
	if row = contentOf(row); row.Kind() != reflect.Struct {
		return nil, bad("the rows of this list have no fields for filter: use prefix")
	}
	encoded, err := json.Marshal(row.Interface(), jsonv1.DefaultOptionsV1(), json.FormatNilSliceAsNull(false), json.FormatNilMapAsNull(false))
	if err != nil {
		return nil, err
	}
	fields := map[string]any{}
	for _, f := range reflect.VisibleFields(row.Type()) {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if strings.Contains(options, "omit") {
			fields[cmp.Or(name, f.Name)] = reflect.Zero(f.Type).Interface()
		}
	}
	var shown map[string]any
	err = json.Unmarshal(encoded, &shown)
	maps.Copy(fields, shown)
	return fields, err
}
