"""Copies the manual's pages, and the files that they link to, into a source folder for mdBook.

usage: stage.py FOLDER

The table of contents comes from docs/README.md, so a new page needs no entry anywhere else.
"""

import os
import re
import shutil
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FRONT_PAGE = ROOT / "README.md"
INDEX = ROOT / "docs" / "README.md"

# The first alternative consumes a fenced block, so that nothing in it counts as a link.
FENCE_OR_LINK = re.compile(r"^ *```.*?^ *```|\[(?P<text>[^\]]*)\]\((?P<target>[^)\s]+)\)", re.MULTILINE | re.DOTALL)


def resolve(page: Path, link: re.Match[str]) -> Path | None:
    """Returns the file or folder that a link names, or None for a URL or a place in the same page."""
    target = (link["target"] or "").partition("#")[0]
    if not target or ":" in target:
        return None

    path = Path(os.path.normpath(page.parent / target))
    if not path.is_relative_to(ROOT) or not path.exists():
        sys.exit(f"error: {page.relative_to(ROOT)} links to {target}, which is not in the repository")
    return path


def linked_files(page: Path, text: str) -> list[Path]:
    paths = [resolve(page, link) for link in FENCE_OR_LINK.finditer(text)]
    return [path for path in paths if path and path.is_file()]


def without_folder_links(page: Path, text: str) -> str:
    """Replaces each link to a folder of the repository with its text, because the site has no page for a folder."""

    def replace(link: re.Match[str]) -> str:
        path = resolve(page, link)
        return link["text"] if path and path.is_dir() else link[0]

    return FENCE_OR_LINK.sub(replace, text)


def copy_reachable_files(folder: Path) -> list[Path]:
    """Copies every file that links lead to from the front page, and returns the pages among them."""
    files = [FRONT_PAGE, INDEX]
    for file in files:
        copy = folder / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.suffix != ".md":
            shutil.copyfile(file, copy)
            continue

        text = file.read_text()
        copy.write_text(without_folder_links(file, text))
        files.extend(path for path in dict.fromkeys(linked_files(file, text)) if path not in files)

    return [file for file in files if file.suffix == ".md"]


def entry(page: Path) -> str:
    title = page.read_text().partition("\n")[0].removeprefix("# ")
    return f"[{title}]({page.relative_to(ROOT)})"


def table_of_contents(pages: list[Path]) -> str:
    """Returns mdBook's SUMMARY.md, with one part for each section of the index and a last part for all other pages."""
    introduction, *sections = INDEX.read_text().split("\n## ")
    first_pages = [FRONT_PAGE, INDEX, *(page for page in linked_files(INDEX, introduction) if page.parent == INDEX.parent)]
    lines = ["# Summary", *map(entry, first_pages)]
    remaining = [page for page in pages if page not in first_pages]

    for section in sections:
        heading = section.partition("\n")[0]
        folder = INDEX.parent / heading.lower()

        # The runbooks are listed by an index in their own folder.
        linked = linked_files(INDEX, section)
        if folder / "README.md" in linked:
            linked += linked_files(folder / "README.md", (folder / "README.md").read_text())

        members = [page for page in dict.fromkeys(linked + remaining) if page.parent == folder and page in remaining]
        lines += [f"# {heading}", *(f"- {entry(page)}" for page in members)]
        remaining = [page for page in remaining if page not in members]

    lines += ["# Project", *(f"- {entry(page)}" for page in remaining)]
    return "\n".join(lines) + "\n"


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: stage.py FOLDER")

    folder = Path(sys.argv[1])
    pages = copy_reachable_files(folder)
    (folder / "SUMMARY.md").write_text(table_of_contents(pages))


if __name__ == "__main__":
    main()
