"""The generator of the single file."""

import runpy
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
bundle = runpy.run_path(str(ROOT / "bundle.py"))["bundle"]


def test_the_single_file_is_current():
    assert (ROOT / "conch.py").read_text(encoding="utf-8") == bundle(ROOT / "src" / "conch"), "run make python-client"


def test_the_package_has_the_license_of_the_repository():
    assert (ROOT / "LICENSE").read_bytes() == (ROOT.parents[1] / "LICENSE").read_bytes()


def test_modules_are_short():
    assert [path.name for path in ROOT.glob("src/conch/*.py") if len(path.read_bytes().splitlines()) > 600] == []


@pytest.mark.parametrize(
    "code, problem",
    [
        ("a = 2", "a is defined in both _a and __init__"),
        ("type a = int", "a is defined in both _a and __init__"),
        ("os = 2", "os is defined in both"),
        ("import json as j", "must not rename"),
        ("b = 2\nimport json", "imports must precede"),
        ("from .__init__ import a", "import cycle"),
        ("if a:\n    from .__init__ import a", "nested import can hide a cycle"),
    ],
)
def test_what_one_namespace_cannot_have(tmp_path, code, problem):
    (tmp_path / "_a.py").write_text("import os\na = os.sep\n")
    (tmp_path / "__init__.py").write_text("from ._a import a\n")
    namespace = {}
    exec(bundle(tmp_path), namespace)
    assert namespace["a"] in "/\\"
    (tmp_path / "__init__.py").write_text(f"from ._a import a\n{code}\n")
    with pytest.raises(ValueError, match=problem):
        bundle(tmp_path)
