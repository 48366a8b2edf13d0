"""Copies the pages of the manual and of the developers' book into a source folder for mdBook each.

usage: stage.py FOLDER

It writes FOLDER/manual/src and FOLDER/developers/src. Each table of contents comes from the book's index, so a new page
needs no entry anywhere else. The links assume that the developers' book is built into the folder `developers` of the site.
"""

import os
import re
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# The first alternative consumes a fenced block, so that nothing in it counts as a link.
FENCE_OR_LINK = re.compile(r"^ *```.*?^ *```|\[(?P<text>[^\]]*)\]\((?P<target>[^)\s]+)\)", re.MULTILINE | re.DOTALL)
LIST_ITEM = re.compile(r"^(?P<indent> *)- \[[^\]]*\]\((?P<target>[^)#]+)\)", re.MULTILINE)


@dataclass(frozen=True)
class Book:
    name: str
    # Where the book is in the site.
    place: Path
    # The pages before the first part. The last of them is the index.
    first_pages: tuple[Path, ...]

    @property
    def index(self) -> Path:
        return self.first_pages[-1]

    def staged(self, path: Path) -> Path:
        """Returns a file's path in the book. mdBook copies the first page to index.html, so that must be at the top."""
        return Path(path.name) if path == self.first_pages[0] else path

    def entry(self, page: Path) -> str:
        title = read(page).partition("\n")[0].removeprefix("# ")
        return f"[{title}]({self.staged(page)})"


MANUAL = Book("manual", Path(), (Path("README.md"), Path("docs/README.md")))
DEVELOPERS = Book("developers", Path("developers"), (Path("docs/internals/README.md"),))


def read(path: Path) -> str:
    return (ROOT / path).read_text()


def resolve(page: Path, target: str | None) -> Path | None:
    """Returns the file or folder that a link names, or None for a URL or a place in the same page."""
    name = (target or "").partition("#")[0]
    if not name or ":" in name:
        return None

    path = Path(os.path.normpath(page.parent / name))
    if path.is_absolute() or path.is_relative_to("..") or not (ROOT / path).exists():
        sys.exit(f"error: {page} links to {name}, which is not in the repository")
    return path


def linked_pages(page: Path) -> list[Path]:
    paths = [resolve(page, link["target"]) for link in FENCE_OR_LINK.finditer(read(page))]
    return [path for path in paths if path and path.suffix == ".md"]


def listed_pages(book: Book, text: str) -> list[tuple[str, Path]]:
    """Returns the page with which each item of an index begins, after the item's indentation."""
    items = [(item["indent"], resolve(book.index, item["target"])) for item in LIST_ITEM.finditer(text)]
    return [(indent, page) for indent, page in items if page]


def assign_pages() -> dict[Path, Book]:
    """Returns the book of every page that links lead to. The manual has only the pages that its index lists."""
    in_manual = {*MANUAL.first_pages, *(page for _, page in listed_pages(MANUAL, read(MANUAL.index)))}
    pages = [*MANUAL.first_pages, *DEVELOPERS.first_pages]
    for page in pages:
        pages.extend(path for path in dict.fromkeys(linked_pages(page)) if path not in pages)

    # Without this check, a page for users that the index lacks would end up in the wrong book.
    for_developers = {page for _, page in listed_pages(DEVELOPERS, read(DEVELOPERS.index))}
    for page in set(pages) - in_manual - for_developers:
        if page.is_relative_to("docs") and page.parent != DEVELOPERS.index.parent:
            sys.exit(f"error: add {page} to {MANUAL.index}")

    return {page: MANUAL if page in in_manual else DEVELOPERS for page in pages}


@dataclass
class Stage:
    """The source folder of one book."""

    book: Book
    folder: Path
    books: dict[Path, Book]

    def create(self, path: Path) -> Path:
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        return self.folder / path

    def write_page(self, page: Path, source: Path, text: str) -> None:
        """Writes text from the file `source` as `page`, and copies the other files that it links to."""

        def relink(link: re.Match[str]) -> str:
            path = resolve(source, link["target"])
            if not path:
                return link[0]
            # The site has no page for a folder of the repository.
            if (ROOT / path).is_dir():
                return link["text"]
            if path not in self.books:
                shutil.copyfile(ROOT / path, self.create(path))

            book = self.books.get(path, self.book)
            place = book.place / book.staged(path)
            _, mark, anchor = link["target"].partition("#")
            return f"[{link['text']}]({os.path.relpath(place, (self.book.place / page).parent)}{mark}{anchor})"

        self.create(page).write_text(FENCE_OR_LINK.sub(relink, text))

    def write(self) -> None:
        pages = [page for page, book in self.books.items() if book == self.book]
        for page in pages:
            self.write_page(self.book.staged(page), page, read(page))

        # mdBook folds only pages, so each section of the index becomes a page, with those that it lists below it.
        lines = ["# Summary", *map(self.book.entry, self.book.first_pages)]
        listed = list(self.book.first_pages)
        for section in read(self.book.index).split("\n## ")[1:]:
            heading = section.partition("\n")[0]
            part = Path("parts", heading.lower().replace(" ", "-") + ".md")
            self.write_page(part, self.book.index, f"# {section}")

            lines.append(f"- [{heading}]({part})")
            for indent, page in listed_pages(self.book, section):
                lines.append(f"  {indent}- {self.book.entry(page)}")
                listed.append(page)

        lines += [f"- {self.book.entry(page)}" for page in pages if page not in listed]
        (self.folder / "SUMMARY.md").write_text("\n".join(lines) + "\n")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: stage.py FOLDER")

    books = assign_pages()
    for book in (MANUAL, DEVELOPERS):
        Stage(book, Path(sys.argv[1], book.name, "src"), books).write()


if __name__ == "__main__":
    main()
