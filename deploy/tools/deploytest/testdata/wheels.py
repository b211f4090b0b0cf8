"""Packs each package that this Python has installed as a wheel, in the directory of the first argument."""

import re
import sys
from importlib.metadata import Distribution, distributions
from pathlib import Path
from zipfile import ZipFile


def pack(package: Distribution, directory: Path) -> None:
    tags = re.findall(r"^Tag: (\S+)", package.read_text("WHEEL") or "", re.MULTILINE)
    if not tags:  # not installed from a wheel
        return
    name = re.sub(r"[-.]", "_", package.name)
    with ZipFile(directory / f"{name}-{package.version}-{tags[-1]}.whl", "w") as wheel:
        for file in package.files or []:
            if file.parts[0] != "..":  # pip writes the scripts again
                wheel.write(str(file.locate()), str(file))


for package in distributions():
    pack(package, Path(sys.argv[1]))
