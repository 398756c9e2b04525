"""A serialization library reads the annotations of the public dataclasses."""

import dataclasses
import typing

import conch

for kind in conch.JobRun, conch.Candidate, conch.Predecessor:
    print(kind.__name__, typing.get_type_hints(kind), [field.name for field in dataclasses.fields(kind)])
hints = typing.get_type_hints(conch.JobResult)
print(hints["ran"], hints["value"], hints["run"])
