package rest

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
)

// object is one of JSON.
type object = map[string]any

// describe returns the OpenAPI description of all routes. Parameters and answers are those of the
// contract.
func describe() []byte {
	d := description{schemas: object{"Error": errorSchema}}
	paths := object{}
	for _, r := range routes {
		if paths[r.path] == nil {
			paths[r.path] = object{}
		}
		paths[r.path].(object)[strings.ToLower(r.method)] = d.operation(r)
	}
	text, _ := json.MarshalIndent(object{ // maps, lists and strings: it cannot fail
		"openapi": "3.0.3",
		"info":    object{"title": "Conch", "version": "1", "description": "Locks, elections, sessions and keys. docs/http.md explains the routes."},
		"paths":   paths,
		"components": object{
			"schemas":         d.schemas,
			"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}},
		},
		"security": []any{object{}, object{"token": []any{}}},
	}, "", " ")
	return append(text, '\n')
}

// serveDescription answers with the OpenAPI description.
func serveDescription(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(describe()) // the client is gone
}

// errorSchema is that of [coordinator.ErrorJSON].
var errorSchema = object{
	"type": "object", "required": []string{"code", "message", "definite"},
	"properties": object{
		"code": object{"type": "string"}, "message": object{"type": "string"},
		"definite": object{"type": "boolean", "description": "true if the request had no effect"},
		"holder":   object{"type": "integer", "format": "int64"}, "token": object{"type": "integer", "format": "int64"},
		"since": object{"type": "string", "format": "date-time"}, "position": object{"type": "integer"},
		"holder_labels":  object{"type": "object", "additionalProperties": object{"type": "string"}},
		"retry_after_ms": object{"type": "integer", "format": "int64"}, "revision": object{"type": "integer", "format": "int64"},
		"leader_endpoint": object{"type": "string"},
	},
}

// description collects the schemas that are needed.
type description struct{ schemas object }

func (d description) operation(r route) object {
	parts, parameters := r.parts(), []any{}
	for _, f := range r.fields(parts) {
		name := f.JSONName()
		p := object{"name": name, "in": "query", "schema": d.field(f)}
		if f.IsMap() {
			p["schema"] = object{"type": "array", "items": object{"type": "string", "pattern": "="}}
		}
		if slices.Contains(r.wildcards(), name) {
			p["in"], p["required"] = "path", true
		}
		parameters = append(parameters, p)
	}
	if r.watches != nil {
		parameters = append(parameters, object{
			"name": afterParameter, "in": "query", "schema": object{"type": "string", "format": "uint64"},
			"description": "long poll: respond once there is a change after this revision",
		})
	}
	if r.claims {
		parameters = append(parameters, object{
			"name": orParameter, "in": "query", "schema": object{"type": "array", "items": object{"type": "string"}},
			"description": "alternative locks; the first free lock is granted",
		})
	}
	if r.lists {
		parameters = append(parameters, object{
			"name": prefixParameter, "in": "query", "schema": object{"type": "string"}, "description": "list only keys with this prefix",
		})
	}
	events := object{"schema": object{"type": "string", "description": "server-sent events"}}
	content := object{}
	if r.holds != nil || r.watches != nil {
		content["text/event-stream"] = events
	}
	if r.holds == nil {
		content["application/json"] = object{"schema": d.message(answerTo(parts[0].ProtoReflect().Descriptor()))}
	}
	o := object{"summary": r.summary, "parameters": parameters, "responses": object{
		"200":     object{"description": "done", "content": content},
		"default": object{"description": "refused", "content": object{"application/json": object{"schema": reference("Error")}}},
	}}
	if r.body {
		binary := object{"schema": object{"type": "string", "format": "binary", "maxLength": store.MaxValue}}
		o["requestBody"] = object{"required": true, "content": object{"application/octet-stream": binary}}
	}
	return o
}

// answerTo finds the answer to a request in the contract.
func answerTo(request protoreflect.MessageDescriptor) protoreflect.MessageDescriptor {
	methods := api.File_conch_proto.Services().ByName("Conch").Methods()
	for i := range methods.Len() {
		if m := methods.Get(i); m.Input() == request {
			return m.Output()
		}
	}
	panic("rest: no method takes " + string(request.FullName()))
}

func reference(name string) object { return object{"$ref": "#/components/schemas/" + name} }

// message adds the schema of a message, and returns a reference to it.
func (d description) message(m protoreflect.MessageDescriptor) object {
	name := strings.TrimPrefix(string(m.FullName()), string(m.ParentFile().Package())+".")
	if d.schemas[name] == nil {
		properties := object{}
		d.schemas[name] = object{"type": "object", "properties": properties}
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			properties[f.JSONName()] = d.field(f)
			if f.Kind() == protoreflect.BytesKind {
				properties[f.JSONName()+"Base64"] = d.field(f)
			}
		}
	}
	return reference(name)
}

func (d description) field(f protoreflect.FieldDescriptor) object {
	switch {
	case f.IsMap():
		return object{"type": "object", "additionalProperties": d.value(f.MapValue())}
	case f.IsList():
		return object{"type": "array", "items": d.value(f)}
	}
	return d.value(f)
}

// value is the schema of a single value of a field.
func (d description) value(f protoreflect.FieldDescriptor) object {
	switch f.Kind() {
	case protoreflect.MessageKind:
		if f.IsMap() {
			return object{"type": "object"}
		}
		return d.message(f.Message())
	case protoreflect.EnumKind:
		names := []string{}
		for i := range f.Enum().Values().Len() {
			names = append(names, string(f.Enum().Values().Get(i).Name()))
		}
		return object{"type": "string", "enum": names}
	case protoreflect.BoolKind:
		return object{"type": "boolean"}
	case protoreflect.Uint32Kind, protoreflect.Int32Kind, protoreflect.Sint32Kind:
		return object{"type": "integer"}
	case protoreflect.Uint64Kind, protoreflect.Int64Kind:
		return object{"type": "string", "format": f.Kind().String()} // JavaScript would round a number
	}
	return object{"type": "string"}
}
