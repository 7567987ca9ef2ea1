#!/usr/bin/env python3
"""docs.py RUTTER DIRECTORY: builds the documents with mdBook, into DIRECTORY/html. The chapters
come from README's table, and the generated lists from RUTTER and its source. Fails if a link of the
site is broken."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.parse import unquote

from generated_lists import generate

ROOT = Path(__file__).resolve().parents[2]
GENERATED = re.compile(r"^<!-- generated: (.+) -->$", re.MULTILINE)
# Group 1 is the file of a relative link. Code is matched first, so that links in it are skipped.
LINK = re.compile(r"```.*?```|`[^`]*`|\]\(([^):#]+)(?=[#)])", re.DOTALL)
SETTINGS = """
[book]
title = "Rutter"

[build]
build-dir = "html"
create-missing = false
# They would rename each README.md, but not the links to it.
use-default-preprocessors = false

[output.html]
no-section-label = true
smart-punctuation = false
fold.enable = true
print.enable = false
search.use-boolean-and = true
playground.runnable = false
"""


def resolve(page, link):
    return Path(os.path.normpath(page.parent / link))


def summary():
    """Returns SUMMARY.md: each row of README's table is a part, and its links are chapters."""
    lines = ["[Rutter](README.md)"]
    index = (ROOT / "README.md").read_text().partition("\n## The manual\n")[2].partition("\n## ")[0]
    for topic, pages in re.findall(r"^\| (.+?) \| (\[.+) \|$", index, re.MULTILINE):
        lines.append(f"\n# {topic}\n")
        lines.extend(f"- {link}" for link in re.findall(r"\[.+?\]\(.+?\)", pages))
    assert len(lines) > 1, "README has a table of the pages"
    return "\n".join(lines) + "\n"


def write(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def read_target(path):
    """Returns the content of a file, or of all files of a directory, each after its name."""
    if not path.is_dir():
        return path.read_bytes()
    files = sorted(file for file in path.rglob("*") if file.is_file())
    texts = (f"==> {file.relative_to(ROOT)} <==\n{file.read_text()}" for file in files)
    return "\n".join(texts).encode()


def copy_page(page, pages, source, rutter):
    """Copies a page with the files that it links to. A source file gets the suffix .txt, so that a
    browser shows it."""

    def copy_target(link):
        if not link[1] or (target := resolve(page, link[1])) in pages:
            return link[0]
        suffix = "" if target.suffix in (".png", ".svg", ".txt") else ".txt"
        write(source / f"{target}{suffix}", read_target(ROOT / target))
        return link[0] + suffix

    text = LINK.sub(copy_target, (ROOT / page).read_text())
    write(source / page, GENERATED.sub(lambda line: generate(line[1], rutter), text).encode())


def broken_links(site):
    for page in site.rglob("*.html"):
        for link in re.findall(r'<(?:a|img) [^>]*?(?:href|src)="([^":]+)"', page.read_text()):
            file, _, anchor = unquote(link).partition("#")
            target = page.parent / file if file else page
            if not target.exists() or (anchor and f'id="{anchor}"' not in target.read_text()):
                yield f"{page.relative_to(site)}: {link}"


def main(rutter, book):
    source = book / "src"
    shutil.rmtree(source, ignore_errors=True)
    chapters = summary()
    write(source / "SUMMARY.md", chapters.encode())
    write(book / "book.toml", SETTINGS.encode())

    pages = [Path(link) for link in LINK.findall(chapters) if link]
    for page in pages:
        copy_page(page, pages, source, rutter)

    subprocess.run(["mdbook", "build", book], check=True)
    if broken := list(broken_links(book / "html")):
        sys.exit("\n".join(["these links of the site are broken:", *broken]))
    print(f"open {book}/html/index.html")


if len(sys.argv) != 3:
    sys.exit(__doc__)
main(sys.argv[1], Path(sys.argv[2]))
