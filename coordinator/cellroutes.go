package coordinator

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/admission"
	"github.com/conch-lock/conch/coordinator/internal/httperror"
	"github.com/conch-lock/conch/coordinator/internal/httpjson"
)

// routeToCell passes a request to the HTTP routes of its cell. A browser that requests the web UI is redirected to a node that
// hosts the cell.
func (cs *cellRegistry) routeToCell(w http.ResponseWriter, r *http.Request) {
	who, _ := CallerOf(r.Context())
	c, e := cs.find(r.Context(), who.Cell)
	if e == nil {
		e = c.checkHTTPGate(r)
	}
	isWebUI := r.Method == http.MethodGet && r.URL.Path == "/"
	to := url.URL{Path: "/cells/" + who.Cell + "/"}
	switch {
	case isWebUI && len(e.GetEndpoints()) > 0:
		to.Host = e.GetEndpoints()[0]
		w.Header().Set("Location", to.String())
		w.WriteHeader(http.StatusTemporaryRedirect)
	case e != nil:
		httperror.WriteHTTP(w, e)
	case isWebUI && r.URL.Query().Has("cell") && c != cs.defaultCell: // the web UI takes its cell from the URL path
		http.Redirect(w, r, to.String(), http.StatusTemporaryRedirect)
	default:
		c.http.ServeHTTP(w, r)
	}
}

// cellPrefixHandler returns the handler for the paths under /cells/NAME/.
func (cs *cellRegistry) cellPrefixHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/", cs.routeToCell)
	cs.registerMethods(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who, _ := CallerOf(r.Context())
		if name := r.PathValue("cell"); who.Cell != "" && who.Cell != name {
			httperror.WriteHTTP(w,
				apierror.Invalid("the URL path names cell %.80q, but the parameter `cell` names %.80q: use the same cell in both",
					name, who.Cell))
			return
		}
		who.Cell = r.PathValue("cell")
		http.StripPrefix("/cells/"+who.Cell, mux).ServeHTTP(w, requestWithCaller(r, who))
	})
}

func (cs *cellRegistry) registerMethods(mux *http.ServeMux) {
	for _, service := range []string{"/conch.v1.Conch/", "/conch.v1.Locks/", "/conch.v1.Jobs/"} {
		mux.Handle("POST "+service, cs.jsonAPIHandler(false))
		mux.Handle("POST /text"+service, http.StripPrefix("/text", cs.jsonAPIHandler(true)))
	}
}

// jsonAPIHandler returns the handler that serves unary methods as JSON. If text is set, bytes fields are text instead of base64.
func (cs *cellRegistry) jsonAPIHandler(text bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), unaryCallTimeout)
		defer cancel()
		q, err := newUnaryRequest(r.URL.Path)
		if err == nil {
			err = decodeJSON(cs.defaultCell.decoder, http.MaxBytesReader(w, r.Body, maxMessageBytes), text, q)
		}
		if err != nil {
			httperror.WriteHTTPError(w, err)
			return
		}
		who, _ := CallerOf(ctx)
		s, e := cs.find(ctx, cmp.Or(who.Cell, cellOf(q)))
		if e != nil {
			httperror.WriteHTTP(w, e)
			return
		}
		ctx, reading := s.withReading(ctx, who)
		defer reading.End()
		response, e := s.serveUnary(ctx, who, q)
		if e != nil {
			httperror.WriteHTTP(w, e)
			return
		}
		form := httpjson.Plain
		if text {
			form = WithText
		}
		form.Respond(w, response.(proto.Message))
	})
}

// decodeJSON decodes the body of an HTTP request into msg. Bytes fields are text if text is set, and otherwise base64. An empty
// body is an empty message.
func decodeJSON(d *admission.Decoder, body io.Reader, text bool, msg proto.Message) error {
	b, err := io.ReadAll(body)
	if err != nil {
		return apierror.Wrap(apierror.Invalid("cannot read the request body: %v", err))
	}
	if len(b) == 0 {
		return nil
	}
	if err := api.MeasureJSON(b); err != nil {
		return apierror.Wrap(apierror.Invalid("the request body %v", err))
	}
	defer d.AcquireSlot(len(b))()
	if text {
		b, err = httpjson.TextToBase64(b, msg)
	}
	if err == nil {
		err = protojson.Unmarshal(b, msg)
	}
	if err != nil {
		return apierror.Wrap(apierror.Invalid("invalid JSON in the request body: %v", err))
	}
	return nil
}
