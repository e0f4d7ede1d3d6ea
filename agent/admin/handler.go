package admin

import (
	"cmp"
	"encoding/json"
	"net/http"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

// Handler serves a route of the socket. An answer that is not nil is sent as JSON.
func Handler(do func(*http.Request) (any, error)) http.HandlerFunc {
	statuses := map[model.Code]int{model.CodeNotFound: http.StatusNotFound, model.CodeConflict: http.StatusConflict}
	return func(w http.ResponseWriter, r *http.Request) {
		answer, err := do(r)
		if err == nil && answer != nil {
			err = json.NewEncoder(w).Encode(answer)
		}
		if err != nil {
			w.Header().Set(api.CodeHeader, string(model.CodeOf(err)))
			http.Error(w, err.Error(), cmp.Or(statuses[model.CodeOf(err)], http.StatusInternalServerError))
		}
	}
}
