package httpapi

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
)

// jsonObject is a JSON object in the OpenAPI document.
type jsonObject = map[string]any

// buildOpenAPI returns the OpenAPI document for all routes. Parameters and responses are derived from the protobuf definitions.
func buildOpenAPI() []byte {
	d := openAPIBuilder{schemas: jsonObject{"Error": errorSchema}}
	paths := jsonObject{}
	for _, r := range routes {
		if paths[r.path] == nil {
			paths[r.path] = jsonObject{}
		}
		paths[r.path].(jsonObject)[strings.ToLower(r.method)] = d.operationObject(r)
	}
	text, _ := json.MarshalIndent(jsonObject{ // cannot fail, because the document has only maps, lists and scalars
		"openapi": "3.0.3",
		"info": jsonObject{
			"title":       "Conch",
			"version":     "1",
			"description": "Locks, elections, sessions and keys. docs/http.md explains the routes.",
		},
		"paths": paths,
		"components": jsonObject{
			"schemas":         d.schemas,
			"securitySchemes": jsonObject{"token": jsonObject{"type": "http", "scheme": "bearer"}},
		},
		"security": []any{jsonObject{}, jsonObject{"token": []any{}}},
	}, "", " ")
	return append(text, '\n')
}

// serveOpenAPI serves GET /openapi.json.
func serveOpenAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(buildOpenAPI()) // a write only fails if the client has disconnected
}

// errorSchema is the schema of the JSON that [coordinator.ErrorJSON] returns.
var errorSchema = jsonObject{
	"type": "object", "required": []string{"code", "message", "definite"},
	"properties": jsonObject{
		"code": jsonObject{"type": "string"}, "message": jsonObject{"type": "string"},
		"definite": jsonObject{"type": "boolean", "description": "true if the request had no effect"},
		"holder":   jsonObject{"type": "integer", "format": "int64"}, "token": jsonObject{"type": "integer", "format": "int64"},
		"since": jsonObject{"type": "string", "format": "date-time"}, "position": jsonObject{"type": "integer"},
		"holder_labels":  jsonObject{"type": "object", "additionalProperties": jsonObject{"type": "string"}},
		"retry_after_ms": jsonObject{"type": "integer", "format": "int64"}, "revision": jsonObject{"type": "integer", "format": "int64"},
		"leader_endpoint": jsonObject{"type": "string"},
		"stopping": jsonObject{
			"type": "object", "description": "a former holder that keeps its place until it has stopped",
			"properties": jsonObject{
				"session": jsonObject{"type": "integer", "format": "int64"}, "token": jsonObject{"type": "integer", "format": "int64"},
				"labels":        jsonObject{"type": "object", "additionalProperties": jsonObject{"type": "string"}},
				"remaining_ms":  jsonObject{"type": "integer", "format": "int64"},
				"last_heard_ms": jsonObject{"type": "integer", "format": "int64"},
			},
		},
	},
}

// openAPIBuilder builds the OpenAPI operations, and collects the schemas that they refer to.
type openAPIBuilder struct{ schemas jsonObject }

func (d openAPIBuilder) operationObject(r route) jsonObject {
	parts, parameters := r.newMessages(), []any{}
	for _, f := range r.parameterFields(parts) {
		name := f.JSONName()
		p := jsonObject{"name": name, "in": "query", "schema": d.fieldSchema(f)}
		if f.IsMap() {
			p["schema"] = jsonObject{"type": "array", "items": jsonObject{"type": "string", "pattern": "="}}
		}
		if slices.Contains(r.pathParameters(), name) {
			p["in"], p["required"] = "path", true
		}
		parameters = append(parameters, p)
	}
	if r.watchSpace != nil {
		parameters = append(parameters, jsonObject{
			"name": afterParameter, "in": "query", "schema": jsonObject{"type": "string", "format": "uint64"},
			"description": "long poll: respond once there is a change after this revision",
		})
	}
	if r.acquiresLock {
		parameters = append(parameters, jsonObject{
			"name": orParameter, "in": "query", "schema": jsonObject{"type": "array", "items": jsonObject{"type": "string"}},
			"description": "alternative locks; the first free lock is granted",
		})
	}
	if r.listsKeys {
		parameters = append(parameters, jsonObject{
			"name": prefixParameter, "in": "query", "schema": jsonObject{"type": "string"},
			"description": "list only keys with this prefix",
		})
	}
	events := jsonObject{"schema": jsonObject{"type": "string", "description": "server-sent events"}}
	content := jsonObject{}
	if r.newHoldSpec != nil || r.watchSpace != nil {
		content["text/event-stream"] = events
	}
	if r.newHoldSpec == nil {
		content["application/json"] = jsonObject{"schema": d.messageSchema(responseDescriptor(parts[0].ProtoReflect().Descriptor()))}
	}
	o := jsonObject{"summary": r.summary, "parameters": parameters, "responses": jsonObject{
		"200": jsonObject{"description": "done", "content": content},
		"default": jsonObject{
			"description": "refused",
			"content":     jsonObject{"application/json": jsonObject{"schema": schemaRef("Error")}},
		},
	}}
	if r.bodyIsValue {
		binary := jsonObject{"schema": jsonObject{"type": "string", "format": "binary", "maxLength": store.MaxValue}}
		o["requestBody"] = jsonObject{"required": true, "content": jsonObject{"application/octet-stream": binary}}
	}
	return o
}

// responseDescriptor returns the response type of the gRPC method that takes the given request type.
func responseDescriptor(request protoreflect.MessageDescriptor) protoreflect.MessageDescriptor {
	services := api.File_conch_proto.Services()
	for s := range services.Len() {
		methods := services.Get(s).Methods()
		for i := range methods.Len() {
			if m := methods.Get(i); m.Input() == request {
				return m.Output()
			}
		}
	}
	panic("rest: no method takes " + string(request.FullName()))
}

func schemaRef(name string) jsonObject { return jsonObject{"$ref": "#/components/schemas/" + name} }

// messageSchema adds the schema of a message, and returns a reference to it.
func (d openAPIBuilder) messageSchema(m protoreflect.MessageDescriptor) jsonObject {
	name := strings.TrimPrefix(string(m.FullName()), string(m.ParentFile().Package())+".")
	if d.schemas[name] == nil {
		properties := jsonObject{}
		d.schemas[name] = jsonObject{"type": "object", "properties": properties}
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			properties[f.JSONName()] = d.fieldSchema(f)
			if f.Kind() == protoreflect.BytesKind {
				properties[f.JSONName()+"Base64"] = d.fieldSchema(f)
			}
		}
	}
	return schemaRef(name)
}

func (d openAPIBuilder) fieldSchema(f protoreflect.FieldDescriptor) jsonObject {
	switch {
	case f.IsMap():
		return jsonObject{"type": "object", "additionalProperties": d.valueSchema(f.MapValue())}
	case f.IsList():
		return jsonObject{"type": "array", "items": d.valueSchema(f)}
	}
	return d.valueSchema(f)
}

// valueSchema returns the schema of a field's value, or of one element if the field is repeated.
func (d openAPIBuilder) valueSchema(f protoreflect.FieldDescriptor) jsonObject {
	switch f.Kind() {
	case protoreflect.MessageKind:
		if f.IsMap() {
			return jsonObject{"type": "object"}
		}
		return d.messageSchema(f.Message())
	case protoreflect.EnumKind:
		names := []string{}
		for i := range f.Enum().Values().Len() {
			names = append(names, string(f.Enum().Values().Get(i).Name()))
		}
		return jsonObject{"type": "string", "enum": names}
	case protoreflect.BoolKind:
		return jsonObject{"type": "boolean"}
	case protoreflect.Uint32Kind, protoreflect.Int32Kind, protoreflect.Sint32Kind:
		return jsonObject{"type": "integer"}
	case protoreflect.Uint64Kind, protoreflect.Int64Kind:
		return jsonObject{"type": "string", "format": f.Kind().String()} // JavaScript would round a number
	}
	return jsonObject{"type": "string"}
}
