package machine

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/record"
	"pgregory.net/rapid"
)

// closedLevel is the highest level that a release has. The lists below describe the closed levels, and change only
// when a release closes another level.
const closedLevel Level = 7

// firstOpenField is the lowest number that a field of an open level may have.
const firstOpenField record.Field = 190

// closedFields lists the fields of each closed level.
var closedFields = [closedLevel + 1]map[string]record.Field{
	4: {
		"PermissionFields": 10, "GrantUntil": 11, "Identity": 12, "IssuerApart": 13, "IssuerLogin": 14, "QuotaEach": 15, "TxnMost": 16,
		"Digests": 20, "Digest": 21, "ClaimLabels": 22, "WallCorrects": 30, "WallSteps": 31, "Losses": 35, "Sole": 36, "Ended": 37,
		"AnyLock": 70, "UnderGrants": 71, "KeepLock": 72, "BriefWait": 73, "OfLock": 74, "TokenBlock": 75,
		"TxnCounters": 80, "TxnLarge": 81,
	},
	5: {
		"LockRules": 95, "PrimaryLock": 96, "GracePeriod": 97, "DelaySurplus": 98, "PassedOn": 99,
		"DrainedNodes": 103, "FormerVoters": 104, "SoleVoter": 105, "MaxCellQuota": 106, "CellAuthMode": 107,
		"TxnRenewals": 110, "ZooKeeperAddresses": 114, "TxnUnlocks": 116, "Summarize": 118,
		"ResizedCapacity": 120, "TxnJobAudit": 125, "Detached": 126,
		"RecordOperators": 130, "OperatorIdentity": 131, "NonceCreated": 133, "FirstClaim": 134,
	},
	6: {"ForceBreak": 140, "PinCapacity": 141, "RulesNumber": 149, "Unhealthy": 160},
	7: {"Force": 180, "Stopping": 181, "DesignatedSuccessor": 182, "EndedSession": 183, "CountersStart": 184},
}

// closedKinds lists the commands of each closed level, in the order of their kinds.
var closedKinds = [closedLevel + 1][]Op{
	2: {
		&OpenSession{}, &EndSession{}, &Acquire{}, &Release{}, &Cancel{}, &Break{}, &Txn{}, &Compact{}, &Hash{},
		&Campaign{}, &Proclaim{}, &Resign{}, &Transfer{},
	},
	3: {&Configure{}, &StopGrowth{}, &ChangeRights{}, &ResetRights{}, &Login{}, &RecordAudit{}, &Used{}},
	4: {&ChangeCell{}, &NoteSeat{}, &NoteNodes{}, &Adopt{}},
	5: {&InUse{}, &NoteAuthMode{}, &Resize{}, &RenewHandle{}, &ReleaseHandle{}},
}

// closedTables lists all row tables of each closed level that this binary writes.
var closedTables = [closedLevel + 1]string{7: "abcdelmnoqstuwxz"}

// closedRules has the highest rules number of each closed level that this binary writes.
var closedRules = [closedLevel + 1]rulesNumber{7: 3}

// openLevel is the level to which new data belongs. Newest reaches it with the first such addition.
const openLevel = closedLevel + 1

// openTables lists the row tables that are new in the open level.
const openTables = ""

// TestReleasedFeatureLevelsKeepTheirFields checks that the closed levels have exactly their released fields.
func TestReleasedFeatureLevelsKeepTheirFields(t *testing.T) {
	declared := declaredConstants(t, "../../internal/record", "Field")
	for level, fields := range closedFields {
		for name, number := range fields {
			if got := declared[name]; got != strconv.Itoa(int(number)) || int(number.Level()) != level {
				t.Errorf("field %s has number %q and feature level %d, want number %d and level %d as released",
					name, got, number.Level(), number, level)
			}
			delete(declared, name)
		}
	}
	for name, literal := range declared {
		number, err := strconv.ParseUint(literal, 10, 64)
		f := record.Field(number)
		if err != nil || f < firstOpenField {
			t.Errorf("new field %s = %s, want a literal number of at least %d", name, literal, firstOpenField)
		}
		if Level(f.Level()) != openLevel {
			t.Errorf("new field %s = %s has level %d, want %d", name, literal, f.Level(), openLevel)
		}
	}
}

// TestReleasedFeatureLevelKeepsItsSemanticsVersion checks that entries of a closed level have a rules number that its releases know.
func TestReleasedFeatureLevelKeepsItsSemanticsVersion(t *testing.T) {
	for level := Writable; level <= closedLevel; level++ {
		var h Header
		if _, err := h.read((&Header{Level: level}).Append(nil)); err != nil {
			t.Fatal(err)
		}
		if h.rules != closedRules[level] {
			t.Errorf("an entry of the released feature level %d has semantics version (rules) %d, want %d: new semantics belong to level %d",
				level, h.rules, closedRules[level], openLevel)
		}
	}
}

// TestNewestFeatureLevelRisesOnlyWithFormatChange checks that Newest rises only together with new data, because a higher level ends the
// rollback to the last release.
func TestNewestFeatureLevelRisesOnlyWithFormatChange(t *testing.T) {
	hasAddition := openTables != "" || newestRules > closedRules[closedLevel]
	for kind := range byte(math.MaxUint8) {
		hasAddition = hasAddition || (newOp(kind) != nil && kindLevel(kind) == openLevel)
	}
	for f := firstOpenField; f < 2*firstOpenField; f++ {
		hasAddition = hasAddition || f.Level() != 0
	}
	want := closedLevel
	if hasAddition {
		want = openLevel
	}
	if Newest != want {
		t.Errorf("the newest feature level is %d, want %d (an unreleased format change exists: %t)", Newest, want, hasAddition)
	}
}

// TestReleasedFeatureLevelsKeepTheirCommandKinds checks that the closed levels have exactly their released kinds of commands.
func TestReleasedFeatureLevelsKeepTheirCommandKinds(t *testing.T) {
	kind := byte(1)
	for level, ops := range closedKinds {
		for _, op := range ops {
			if reflect.TypeOf(newOp(kind)) != reflect.TypeOf(op) {
				t.Errorf("command kind %d has the type %T, want %T as released", kind, newOp(kind), op)
			}
			if kindLevel(kind) != Level(level) {
				t.Errorf("command kind %d has feature level %d, want %d as released", kind, kindLevel(kind), level)
			}
			if MinLevel(op) != Level(level) {
				t.Errorf("MinLevel(%T) = %d, want %d as released", op, MinLevel(op), level)
			}
			kind++
		}
	}
	for ; kind < math.MaxUint8; kind++ {
		if kindLevel(kind) <= closedLevel {
			t.Errorf("the unreleased command kind %d has feature level %d, want a level above %d", kind, kindLevel(kind), closedLevel)
		}
		if op := newOp(kind); op != nil && MinLevel(op) != openLevel {
			t.Errorf("MinLevel of the new command %T = %d, want the unreleased feature level %d", op, MinLevel(op), openLevel)
		}
	}
}

// TestReleasedFeatureLevelsUseOnlyReleasedTables checks that every row table is assigned to a level, and that a state of a closed level
// has rows only in released tables.
func TestReleasedFeatureLevelsUseOnlyReleasedTables(t *testing.T) {
	var declared []byte
	for name, literal := range declaredConstants(t, ".", "store.Table") {
		letter, err := strconv.Unquote(literal)
		if err != nil {
			t.Fatalf("table %s = %s: it must be a character literal", name, literal)
		}
		declared = append(declared, letter...)
	}
	listed := []byte(closedTables[closedLevel] + openTables)
	slices.Sort(declared)
	slices.Sort(listed)
	if !bytes.Equal(declared, listed) {
		t.Errorf("the declared tables are %q, want %q: list a new table in openTables, and write to it only at level %d",
			declared, listed, openLevel)
	}
	for level := Writable; level <= closedLevel; level++ {
		checkOnlyReleasedTablesHaveRows(t, level)
	}
}

// checkOnlyReleasedTablesHaveRows applies random logs of a closed level.
func checkOnlyReleasedTablesHaveRows(t *testing.T, level Level) {
	for seed := range 10 {
		rapid.Custom(func(rt *rapid.T) bool {
			m, w := New(recordedLimits), newEntryGenerator(rt)
			defer m.Close()
			w.level, w.maxLevel = level, level
			for i := range uint64(100) {
				m.Begin()
				if err := m.Apply(i+1, 1, w.drawEntry()); err != nil {
					break // a damaged entry has an unknown field
				}
				m.Commit()
				w.learnHolders(m)
				for table := range byte(math.MaxUint8) {
					if strings.IndexByte(closedTables[level], table) < 0 {
						m.Store().Rows(store.Table(table), nil, func(string, string) bool {
							t.Fatalf("seed %d, entry %d: the unreleased table %q has a row at level %d", seed, i+1, table, m.Level())
							return false
						})
					}
				}
			}
			return true
		}).Example(seed)
	}
}

// declaredConstants returns the source text of the values of a package's constants of a type, by name.
func declaredConstants(t *testing.T, dir, typeName string) map[string]string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]string{}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range file.Decls {
			group, ok := declaration.(*ast.GenDecl)
			if !ok || group.Tok != token.CONST {
				continue
			}
			for _, spec := range group.Specs {
				if spec := spec.(*ast.ValueSpec); spec.Type != nil && types.ExprString(spec.Type) == typeName {
					for i, name := range spec.Names {
						values[name.Name] = types.ExprString(spec.Values[i])
					}
				}
			}
		}
	}
	return values
}

// TestCellFromBackupStartsAtFeatureLevelSetAtCreation checks that a cell which is created from a backup begins at the level of its row,
// which all nodes support, and that a backup of a higher level is rejected.
func TestCellFromBackupStartsAtFeatureLevelSetAtCreation(t *testing.T) {
	for _, test := range []struct {
		backup, row Level
		rejected    bool
	}{{3, 4, false}, {4, 4, false}, {4, Newest, false}, {Newest, Newest, false}, {Newest, 4, true}} {
		m := New(Limits{})
		m.Begin()
		if err := m.Apply(1, 1, (&Header{Level: test.backup, Millis: year2027}).Append(nil)); err != nil {
			t.Fatal(err)
		}
		m.Commit()
		err := m.InitFromBackup(&CellRow{Name: "c", Level: test.row, CellIncarnation: 1, CreatedMillis: year2027})
		if (err != nil) != test.rejected {
			t.Errorf("backup of level %d, cell of level %d: InitFromBackup returned the error %v, want %s",
				test.backup, test.row, err, map[bool]string{true: "an error", false: "no error"}[test.rejected])
		}
		if err != nil && !strings.Contains(fmt.Sprint(err), `but cell "c" was created at level`) {
			t.Errorf("%+v: InitFromBackup = %v, want an error that names the cell's level", test, err)
		}
		if err == nil {
			loaded := New(Limits{})
			index, term := m.Applied()
			if err := loaded.Restore(bytes.NewReader(snapshotOf(m)), index, term); err != nil || loaded.Level() != test.row {
				t.Errorf("%+v: the initial state loads with level %d, error %v, want level %d and no error",
					test, loaded.Level(), err, test.row)
			}
			loaded.Close()
		}
		m.Close()
	}
}
