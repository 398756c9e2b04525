package sqltest

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestFencingGuideAdviceWorks follows the advice of the fencing pages for paused programs, poolers and deployments.
func TestFencingGuideAdviceWorks(t *testing.T) {
	tier.Require(t, tier.SQL, "it installs Django")
	t.Parallel()
	rig, python := startFenceRig(t), t.TempDir()
	pipInstall("psycopg[binary]", "django")(t, python)
	newBank := func(t *testing.T) bank { return rig.newBank(t).with("PYTHONPATH=" + python) }

	t.Run("a paused Python program does not block its successor", func(t *testing.T) {
		const pause = `        db.execute("SELECT FROM orders FOR UPDATE"); print("paused", flush=True); input()`
		p := evictRecipe(t, newBank(t), python+"/python", "import os, psycopg", pause)
		p.proceed(t)
		p.wantExit(t, 1, "terminating connection")
	})
	t.Run("an evicted Node program keeps running", func(t *testing.T) {
		requireNodeModules(t, "")
		b := newBank(t)
		requireNoError(t, os.Symlink(absolutePath(t, "node_modules"), filepath.Join(b.dir, "node_modules")))
		const pause = `await db.query("SELECT FROM orders FOR UPDATE"); console.log("paused");
			await new Promise((resolve) => process.stdin.once("data", resolve));`
		p := evictRecipe(t, b, "node", "import pg", pause)
		p.await(t, "connection lost")
		p.proceed(t)
		p.wantExit(t, 1, "not queryable")
	})
	t.Run("a timeout frees a full pool", func(t *testing.T) {
		b := newBank(t)
		port := b.startPooler(t, "application_name_add_host = 1\nidle_transaction_timeout = 2")
		pauseAfter(t, openDB(t, "pgx", postgresURL("app", port, b.name)), "SELECT FROM account FOR UPDATE")
		b.with("PGPORT="+port).expect(t, "conch lock deposits --fence -- "+psqlAddOne, 0, "")
		b.wantBalance(t, 101)
	})
	t.Run("another database behind a pooler", func(t *testing.T) {
		b, other := newBank(t), newBank(t)
		command := "sh -ec 'psql -Xc SELECT " + postgresURL("app", other.startPooler(t, ""), other.name) + "; " + psqlAddOne + "'"
		b.expect(t, "conch lock deposits --fence -- "+command, 2, "unsupported startup parameter")
		b.expect(t, "conch lock deposits --fence -- env -u PGOPTIONS "+command, 0, "")
		b.wantBalance(t, 101)
	})
	t.Run("Django's migrations and tests", func(t *testing.T) { testDeployStep(t, newBank(t), python+"/python") })
}

// evictRecipe runs a documented program with a pause before its write, and lets a successor change the row that the pause has locked.
func evictRecipe(t *testing.T, b bank, interpreter, recipe, pause string) *process {
	execAll(t, b.db, "CREATE TABLE orders AS SELECT 'pen' AS item", "CALL conch_fence_protect('orders', 'import')")
	b.writeProgram(t, "program.mjs", regexp.MustCompile(`.*INSERT`).ReplaceAllString(recipeFromDocs(t, recipe), pause+"\n$0"))
	p := b.with("CONCH_TOKEN=5").start(t, interpreter+" program.mjs")
	p.await(t, "paused")
	execAll(t, b.db, "CALL conch_fence_advance('import', 6)", "SET LOCAL conch.token = 6; SET LOCAL lock_timeout = '1min'; TRUNCATE orders")
	return p
}

func testDeployStep(t *testing.T, b bank, python string) {
	execAll(t, b.rig.admin, "ALTER ROLE app CREATEDB")
	database := b.rig.newDatabase(t)
	b = b.with("PGDATABASE="+database, "DJANGO_SETTINGS_MODULE=settings")
	b.writeProgram(t, "manage.py", "#!/bin/sh\nexec "+python+` -m django "$@"`)
	b.writeProgram(t, "settings.py", `INSTALLED_APPS = ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "`+database+`"}}`)
	b.writeProgram(t, "tests.py", `from django import db, test
class Orders(test.TestCase):
    def test_write(self): db.connection.cursor().execute("DELETE FROM orders")`)
	b.mustRun(t, "mkdir -p shop/migrations; touch shop/migrations/__init__.py")
	addMigration := func(name, dependencies, statement string) {
		b.writeProgram(t, "shop/migrations/"+name+".py", `from django.db import migrations
class Migration(migrations.Migration):
    dependencies, operations = [`+dependencies+`], [migrations.RunSQL("`+statement+`")]`)
	}
	deploy := recipeFromReference(t, "manage.py migrate")

	addMigration("create", "", "CREATE TABLE orders AS SELECT 'pen' AS item")
	b.mustRun(t, deploy)
	addMigration("change", `("shop", "create")`, "UPDATE orders SET item = 'book'")
	b.mustFail(t, "./manage.py migrate", withoutToken)
	b.mustRun(t, deploy)
	b.expect(t, `psql -Xc "TABLE orders"`, 0, "book")
	b.expect(t, "./manage.py test", 0, "Ran 1 test")
}
