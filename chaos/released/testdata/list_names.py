"""Print the public names of the Python client in the given file: exports, their members, and parameters."""

import importlib
import inspect
import sys
from pathlib import Path


def print_names(name: str, value: object) -> None:
    """Print a name, followed by the names of its members or parameters."""
    print(name)
    if inspect.isclass(value):
        print_names(f"{name}.__init__", value.__init__)
        for member in dir(value):
            if not member.startswith("_"):
                print_names(f"{name}.{member}", getattr(value, member))
    elif inspect.isfunction(value):
        for position, parameter in enumerate(inspect.signature(value).parameters.values()):
            print(f"{name}({parameter.name})")
            if parameter.kind is parameter.POSITIONAL_OR_KEYWORD:
                print(f"{name}({position}:{parameter.name})")


sys.path.insert(0, str(Path(sys.argv[1]).parent))
client = importlib.import_module("conch")
for export in client.__all__:
    print_names(export, getattr(client, export))
