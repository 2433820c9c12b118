package franz

import (
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"testing"

	chronik "chronik/tests/clients"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

const (
	order      = `{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}]}`
	orderNoted = `{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}, {"name": "note", "type": "string", "default": ""}]}`
	orderOther = `{"type": "record", "name": "Order", "fields": [{"name": "count", "type": "int"}]}`
)

func newRegistry(t *testing.T, options ...sr.ClientOpt) *sr.Client {
	t.Helper()
	client, err := sr.NewClient(append([]sr.ClientOpt{sr.URLs(chronik.Bootstrap(t))}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// must unwraps a call that returns a value and an error.
func must[T any](t *testing.T) func(found T, err error) T {
	return func(found T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
}

func same(t *testing.T, what string, expected, found any) {
	t.Helper()
	if !reflect.DeepEqual(expected, found) {
		t.Fatalf("%s: expected %+v, found %+v", what, expected, found)
	}
}

func assert_rejected(t *testing.T, expected *sr.Error, err error) {
	t.Helper()
	response := new(sr.ResponseError)
	if !errors.As(err, &response) || response.SchemaError() != expected {
		t.Fatalf("expected %v, found %v", expected, err)
	}
}

func TestRegistrySchemas(t *testing.T) {
	ctx, registry, subject := within(t), newRegistry(t), chronik.Name(t)
	first := must[sr.SubjectSchema](t)(registry.CreateSchema(ctx, subject, sr.Schema{Schema: order}))
	same(t, "the version", 1, first.Version)
	second := must[int](t)(registry.RegisterSchema(ctx, subject, sr.Schema{Schema: orderNoted}, -1, -1))

	same(t, "types", []sr.SchemaType{sr.TypeAvro, sr.TypeProtobuf, sr.TypeJSON}, must[[]sr.SchemaType](t)(registry.SupportedTypes(ctx)))
	same(t, "by id", first.Schema, must[sr.Schema](t)(registry.SchemaByID(ctx, first.ID)))
	same(t, "by guid", first.Schema, must[sr.SubjectSchema](t)(registry.SchemaByGUID(ctx, first.GUID)).Schema)
	same(t, "ids", []sr.ContextID{{Context: ".", ID: first.ID}}, must[[]sr.ContextID](t)(registry.SchemaIDsByGUID(ctx, first.GUID)))
	same(t, "by version", first, must[sr.SubjectSchema](t)(registry.SchemaByVersion(ctx, subject, 1)))
	same(t, "the latest", second, must[sr.SubjectSchema](t)(registry.SchemaByVersion(ctx, subject, -1)).ID)
	same(t, "the text", first.Schema.Schema, must[string](t)(registry.SchemaTextByID(ctx, first.ID)))
	same(t, "the version's text", first.Schema.Schema, must[string](t)(registry.SchemaTextByVersion(ctx, subject, 1)))
	same(t, "looked up", first, must[sr.SubjectSchema](t)(registry.LookupSchema(ctx, subject, sr.Schema{Schema: order})))
	same(t, "versions", []int{1, 2}, must[[]int](t)(registry.SubjectVersions(ctx, subject)))
	same(t, "all of a subject", 2, len(must[[]sr.SubjectSchema](t)(registry.Schemas(ctx, subject))))
	if subjects := must[[]string](t)(registry.SubjectsByID(ctx, first.ID)); !slices.Contains(subjects, subject) {
		t.Fatalf("%s is not among %v", subject, subjects)
	}
	uses := must[[]sr.SubjectVersion](t)(registry.SchemaVersionsByID(ctx, second))
	if !slices.Contains(uses, sr.SubjectVersion{Subject: subject, Version: 2}) {
		t.Fatalf("version 2 is not among %v", uses)
	}
	latest := sr.WithParams(ctx, sr.LatestOnly, sr.SubjectPrefix(subject))
	same(t, "the latest of all", second, must[[]sr.SubjectSchema](t)(registry.AllSchemas(latest))[0].ID)

	_, err := registry.SchemaByVersion(ctx, subject, 9)
	assert_rejected(t, sr.ErrVersionNotFound, err)
	_, err = registry.LookupSchema(ctx, subject, sr.Schema{Schema: orderOther})
	assert_rejected(t, sr.ErrSchemaNotFound, err)
	_, err = registry.CreateSchema(ctx, subject, sr.Schema{Schema: "{"})
	assert_rejected(t, sr.ErrInvalidSchema, err)
}

func TestRegistryReferences(t *testing.T) {
	ctx, registry, subject := within(t), newRegistry(t), chronik.Name(t)
	for _, one := range []struct {
		kind         sr.SchemaType
		name         string
		money, price string
	}{
		{sr.TypeAvro, "shop.Money", `{"type": "record", "name": "shop.Money", "fields": []}`,
			`{"type": "record", "name": "Price", "fields": [{"name": "total", "type": "shop.Money"}]}`},
		{sr.TypeJSON, "money.json", `{"type": "object"}`, `{"type": "object", "properties": {"total": {"$ref": "money.json"}}}`},
		{sr.TypeProtobuf, "money.proto", `syntax = "proto3"; package shop; message Money {}`,
			`syntax = "proto3"; import "money.proto"; message Price { shop.Money total = 1; }`},
	} {
		money, price := subject+"-money-"+one.name, subject+"-price-"+one.name
		must[sr.SubjectSchema](t)(registry.CreateSchema(ctx, money, sr.Schema{Schema: one.money, Type: one.kind}))
		references := []sr.SchemaReference{{Name: one.name, Subject: money, Version: 1}}
		created := must[sr.SubjectSchema](t)(registry.CreateSchema(ctx, price, sr.Schema{Schema: one.price, Type: one.kind, References: references}))
		same(t, "what it refers to", references, created.References)
		referrers := must[[]sr.SubjectSchema](t)(registry.SchemaReferences(ctx, money, -1))
		same(t, "what refers to it", []sr.SubjectSchema{created}, referrers)
		assert_rejected(t, sr.ErrReferenceExists, registry.DeleteSchema(ctx, money, 1, sr.SoftDelete))
	}
}

func TestRegistryDataContracts(t *testing.T) {
	ctx, registry, subject := within(t), newRegistry(t), chronik.Name(t)
	contract := sr.Schema{
		Schema: order,
		SchemaMetadata: &sr.SchemaMetadata{
			Tags:       map[string][]string{"Order.id": {"KEY"}},
			Properties: map[string]string{"owner": "shop"},
			Sensitive:  []string{"owner"},
		},
		SchemaRuleSet: &sr.SchemaRuleSet{
			MigrationRules: []sr.SchemaRule{{Name: "up", Kind: sr.SchemaRuleKindTransform, Mode: sr.SchemaRuleModeUpgrade, Type: "JSONATA", Expr: "$"}},
			DomainRules: []sr.SchemaRule{{Name: "named", Kind: sr.SchemaRuleKindCondition, Mode: sr.SchemaRuleModeWrite, Type: "CEL",
				Tags: []string{"KEY"}, Params: map[string]string{"a": "b"}, Expr: "message.id != ''", OnFailure: "DLQ"}},
		},
	}
	created := must[sr.SubjectSchema](t)(registry.CreateSchema(ctx, subject, contract))
	same(t, "metadata", contract.SchemaMetadata, created.SchemaMetadata)
	same(t, "rules for values", contract.SchemaRuleSet.DomainRules, created.SchemaRuleSet.DomainRules)
	same(t, "rules between versions", "JSONATA", created.SchemaRuleSet.MigrationRules[0].Type)
	contract.SchemaRuleSet.DomainRules[0].Name = ""
	_, err := registry.CreateSchema(ctx, subject, contract)
	assert_rejected(t, sr.ErrInvalidRuleset, err)
}

func TestRegistryCompatibility(t *testing.T) {
	ctx, registry, subject := within(t), newRegistry(t), chronik.Name(t)
	must[sr.SubjectSchema](t)(registry.CreateSchema(ctx, subject, sr.Schema{Schema: order}))
	same(t, "the level of all", sr.CompatBackward, registry.Compatibility(ctx)[0].Level)
	assert_rejected(t, sr.ErrSubjectLevelCompatibilityNotConfigured, registry.Compatibility(ctx, subject)[0].Err)
	same(t, "with the default", sr.CompatBackward, registry.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), subject)[0].Level)

	for _, version := range []int{1, -1, -2} {
		fits := must[sr.CheckCompatibilityResult](t)(registry.CheckCompatibility(ctx, subject, version, sr.Schema{Schema: orderNoted}))
		same(t, "a field with a default fits", true, fits.Is)
		verbose := sr.WithParams(ctx, sr.Verbose)
		fits = must[sr.CheckCompatibilityResult](t)(registry.CheckCompatibility(verbose, subject, version, sr.Schema{Schema: orderOther}))
		if fits.Is || len(fits.Messages) == 0 {
			t.Fatalf("another field fits, or nothing says why not: %+v", fits)
		}
	}
	_, err := registry.CreateSchema(ctx, subject, sr.Schema{Schema: orderOther})
	response := new(sr.ResponseError)
	if !errors.As(err, &response) || response.StatusCode != 409 {
		t.Fatalf("expected a conflict, found %v", err)
	}

	set := registry.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone, Normalize: true, Group: "major"}, subject)[0]
	same(t, "set", sr.CompatibilityResult{Subject: subject, Level: sr.CompatNone, Normalize: true, Group: "major"}, set)
	same(t, "found again", set, registry.Compatibility(ctx, subject)[0])
	must[sr.SubjectSchema](t)(registry.CreateSchema(ctx, subject, sr.Schema{Schema: orderOther}))
	mustBe(t, "reset", nil, registry.ResetCompatibility(ctx, subject)[0].Err)
	assert_rejected(t, sr.ErrSubjectLevelCompatibilityNotConfigured, registry.Compatibility(ctx, subject)[0].Err)
}

func TestRegistryModes(t *testing.T) {
	ctx, registry, subject := within(t), newRegistry(t), chronik.Name(t)
	same(t, "the mode of all", sr.ModeReadWrite, registry.Mode(ctx)[0].Mode)
	assert_rejected(t, sr.ErrSubjectLevelModeNotConfigured, registry.Mode(ctx, subject)[0].Err)
	mustBe(t, "import", nil, registry.SetMode(ctx, sr.ModeImport, subject)[0].Err)
	imported := must[sr.SubjectSchema](t)(registry.CreateSchemaWithIDAndVersion(ctx, subject, sr.Schema{Schema: `"bytes"`}, 4_000_000, 7))
	same(t, "the id and version", []int{4_000_000, 7}, []int{imported.ID, imported.Version})
	mustBe(t, "only reading", nil, registry.SetMode(ctx, sr.ModeReadOnly, subject)[0].Err)
	same(t, "found again", sr.ModeReadOnly, registry.Mode(ctx, subject)[0].Mode)
	_, err := registry.CreateSchema(ctx, subject, sr.Schema{Schema: order})
	assert_rejected(t, sr.ErrOperationNotPermitted, err)
	mustBe(t, "reset", nil, registry.ResetMode(ctx, subject)[0].Err)
	same(t, "with the default", sr.ModeReadWrite, registry.Mode(sr.WithParams(ctx, sr.DefaultToGlobal), subject)[0].Mode)
}

func TestRegistryDelete(t *testing.T) {
	ctx, registry, subject := within(t), newRegistry(t), chronik.Name(t)
	for _, text := range []string{order, orderNoted} {
		must[sr.SubjectSchema](t)(registry.CreateSchema(ctx, subject, sr.Schema{Schema: text}))
	}
	assert_rejected(t, sr.ErrSchemaVersionNotSoftDeleted, registry.DeleteSchema(ctx, subject, 1, sr.HardDelete))
	mustBe(t, "a version", nil, registry.DeleteSchema(ctx, subject, 1, sr.SoftDelete))
	same(t, "what is left", []int{2}, must[[]int](t)(registry.SubjectVersions(ctx, subject)))
	same(t, "with the deleted", []int{1, 2}, must[[]int](t)(registry.SubjectVersions(sr.WithParams(ctx, sr.ShowDeleted), subject)))
	same(t, "only the deleted", []int{1}, must[[]int](t)(registry.SubjectVersions(sr.WithParams(ctx, sr.DeletedOnly), subject)))
	mustBe(t, "for good", nil, registry.DeleteSchema(ctx, subject, 1, sr.HardDelete))

	_, err := registry.DeleteSubject(ctx, subject, sr.HardDelete)
	assert_rejected(t, sr.ErrSubjectNotSoftDeleted, err)
	same(t, "the subject", []int{2}, must[[]int](t)(registry.DeleteSubject(ctx, subject, sr.SoftDelete)))
	if subjects := must[[]string](t)(registry.Subjects(ctx)); slices.Contains(subjects, subject) {
		t.Fatalf("%s is still among %v", subject, subjects)
	}
	same(t, "for good", []int{2}, must[[]int](t)(registry.DeleteSubject(ctx, subject, sr.HardDelete)))
	_, err = registry.DeleteSubject(ctx, subject, sr.SoftDelete)
	assert_rejected(t, sr.ErrSubjectNotFound, err)
}

func TestRegistryContexts(t *testing.T) {
	ctx, name := within(t), "."+chronik.Name(t)
	registry, lab := newRegistry(t), newRegistry(t, sr.DefaultSchemaContext(name))
	created := must[sr.SubjectSchema](t)(lab.CreateSchema(ctx, "orders-value", sr.Schema{Schema: order}))
	same(t, "ids begin anew", 1, created.ID)
	same(t, "the subject", []string{":" + name + ":orders-value"}, must[[]string](t)(registry.Subjects(sr.InContext(ctx, name))))
	if contexts := must[[]string](t)(registry.Contexts(ctx)); !slices.Contains(contexts, name) {
		t.Fatalf("%s is not among %v", name, contexts)
	}
	assert_rejected(t, sr.ErrContextNotEmpty, registry.DeleteContext(ctx, name))
	for _, how := range []sr.DeleteHow{sr.SoftDelete, sr.HardDelete} {
		must[[]int](t)(lab.DeleteSubject(ctx, "orders-value", how))
	}
	mustBe(t, "delete", nil, registry.DeleteContext(ctx, name))
}

// Values get their schema's id from the registry, and find it again when they are read.
func TestRegistrySerde(t *testing.T) {
	type Order struct{ ID string }
	type Line struct{ Count int }
	ctx, registry, topic := within(t), newRegistry(t), create(t, 1)
	schema := `{"type": "object", "properties": {"ID": {"type": "string"}}}`
	ofOrder := must[sr.SubjectSchema](t)(registry.CreateSchema(ctx, topic+"-value", sr.Schema{Schema: schema, Type: sr.TypeJSON}))
	file := `syntax = "proto3"; message Note {} message Order { message Line { int32 count = 1; } }`
	ofLine := must[sr.SubjectSchema](t)(registry.CreateSchema(ctx, topic+"-key", sr.Schema{Schema: file, Type: sr.TypeProtobuf}))

	serde := sr.NewSerde(sr.EncodeFn(json.Marshal), sr.DecodeFn(json.Unmarshal))
	serde.Register(ofOrder.ID, Order{})
	// The second message's first one.
	serde.Register(ofLine.ID, Line{}, sr.Index(1, 0))
	client := newClient(t, fromStart(topic, 1))
	produce(t, client, &kgo.Record{Topic: topic, Key: serde.MustEncode(Line{7}), Value: serde.MustEncode(Order{"a"})})
	record := read(t, client, 1)[0]

	kinds := map[sr.SchemaType]any{}
	for _, bytes := range [][]byte{record.Key, record.Value} {
		id, _, err := serde.DecodeID(bytes)
		mustBe(t, "the id", nil, err)
		found, err := serde.DecodeNew(bytes)
		mustBe(t, "the value", nil, err)
		kinds[must[sr.Schema](t)(registry.SchemaByID(ctx, id)).Type] = found
	}
	expected := map[sr.SchemaType]any{sr.TypeJSON: &Order{"a"}, sr.TypeProtobuf: &Line{7}}
	if !maps.EqualFunc(expected, kinds, func(a, b any) bool { return reflect.DeepEqual(a, b) }) {
		t.Fatalf("expected %v, found %v", expected, kinds)
	}
}
