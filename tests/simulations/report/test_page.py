"""The report is self-contained and well formed, and escapes all text."""

import builtins
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from html.parser import HTMLParser
from pathlib import Path

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.simulations.report import write_report
from shoal.simulations.report.page import PER_RUN_MAX
from shoal.simulations.result import Moment, Result, Violation
from tests.simulations.report.invented import invent_campaign, invent_long_partition, invent_result

pytestmark = pytest.mark.slow

pytest.importorskip("matplotlib", reason="the plots need matplotlib")

VOID = {"meta", "br", "link", "img", "hr", "input"}
ABOUT = {
    "machine": "2 cores",
    "Python": "3.11",
    "commit": "0123abcd",
    "command": "python -m shoal.simulations campaign",
}
EVIL = "<script>alert('x')</script>\"><img src=x onerror=y>&amp;$x_1$\x00\u202e\ud800"
MEGABYTE = 1_000_000
BROKEN = [*invent_campaign(24, broken_every=8), invent_long_partition()]


class Reader(HTMLParser):
    """Checks that tags are properly nested, and collects the page's contents."""

    def __init__(self) -> None:
        super().__init__(convert_charrefs=True)
        self.open: list[str] = []
        self.tags: list[str] = []
        self.attributes: list[tuple[str, str]] = []
        self.text: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        if tag not in VOID:
            self.open.append(tag)
        self.handle_startendtag(tag, attrs)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append(tag)
        self.attributes += [(name, value or "") for name, value in attrs]

    def handle_endtag(self, tag: str) -> None:
        assert self.open, f"</{tag}> closes nothing"
        assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        self.text.append(data)


def read(page: str) -> Reader:
    """Parse a page; every tag in it is closed."""
    reader = Reader()
    reader.feed(page)
    reader.close()
    assert reader.open == []
    return reader


def write(folder: Path, results: Sequence[Result], about: Mapping[str, str] = ABOUT, title: str = "Simulations") -> str:
    """Write a report, and return its text."""
    path = folder / "report.html"
    write_report(path, results, title=title, about=about)
    return path.read_text(encoding="utf-8")


@pytest.fixture(scope="module")
def broken(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Write a report with several failing runs and one long run."""
    return write(tmp_path_factory.mktemp("broken"), BROKEN)


@pytest.fixture(scope="module")
def whole(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Write a page of twelve runs without a violation."""
    return write(tmp_path_factory.mktemp("whole"), invent_campaign(12))


def test_page_is_self_contained(broken: str) -> None:
    """Nothing in the page is fetched from anywhere, and nothing in it runs."""
    page = broken
    reader = read(page)

    assert "://" not in page
    assert not {"script", "link", "iframe", "object", "embed", "img", "base"} & set(reader.tags)
    assert not [name for name, _ in reader.attributes if name in {"src", "srcset"} or name.startswith("on")]
    assert all(value.startswith("#") for name, value in reader.attributes if name.endswith("href"))
    assert all(address.startswith("#") for address in re.findall(r"url\(['\"]?([^)]*)", page))
    assert "@import" not in page
    assert "default-src 'none'" in page


def test_page_is_well_formed_with_valid_anchors(broken: str) -> None:
    """Every tag is closed, IDs are unique, and every link target exists."""
    reader = read(broken)

    ids = [value for name, value in reader.attributes if name == "id"]
    pointed = {value[1:] for name, value in reader.attributes if name == "href"} | set(
        re.findall(r"url\(#([^)]*)", broken)
    )
    assert len(ids) == len(set(ids))
    assert pointed <= set(ids)
    assert {"summary", "violations", "detection", "traffic", "run"} <= pointed


def test_each_plot_has_a_screen_reader_label(whole: str) -> None:
    labels = re.findall(r'<svg class="plot[^>]*role="img" aria-label="([^"]*)"', whole)
    assert len(labels) == whole.count('<svg class="plot') == 4
    assert "median" in labels[0]


def test_plots_use_theme_colors(broken: str) -> None:
    plots = broken[broken.index('<svg class="plot') :]
    assert "fill: var(--text)" in plots
    assert re.findall(r"#[0-9a-f]{6}\b", plots) == []


@pytest.mark.long
def test_page_lists_the_replay_command_of_every_failing_run(tmp_path: Path) -> None:
    results = invent_campaign(400, broken_every=2)
    text = "".join(read(write(tmp_path, results)).text)
    broken = [run.command for run in results if run.violations]
    assert len(broken) == 200
    assert [command for command in broken if f"{command}" not in text] == []


def test_page_limits_the_violations_shown_per_run(tmp_path: Path) -> None:
    many = tuple(Violation("order", 1.0, f"n{number}", f"seen {number}") for number in range(PER_RUN_MAX + 3))
    page = write(tmp_path, [replace(invent_result("crash", 1), violations=many)])
    listed = page[page.index('<h2 id="violations">') : page.index('<h2 id="detection">')]
    assert f"seen {PER_RUN_MAX - 1}" in listed
    assert f"seen {PER_RUN_MAX}" not in listed
    assert "and 3 more in this run" in listed


def test_page_states_that_nothing_was_violated(whole: str) -> None:
    assert "No violation in 12 runs." in whole


def test_page_escapes_all_text_from_results(tmp_path: Path) -> None:
    """Markup in any text of a result, or in the page's title, arrives as text."""
    run = invent_result("crash", 1)
    evil = replace(
        run,
        scenario=EVIL,
        profile=EVIL,
        digest=EVIL,
        command=EVIL,
        counts={EVIL: 3},
        violations=(Violation(EVIL, 1.0, EVIL, EVIL),),
        detections=tuple(replace(each, observer=EVIL, subject=EVIL) for each in run.detections),
        traffic=tuple(replace(each, node=EVIL) for each in run.traffic),
        timeline=(
            *run.timeline,
            Moment(2.0, EVIL, "fault", EVIL),
            Moment(2.0, "", "fault", EVIL),
            Moment(3.0, EVIL, EVIL, EVIL, EVIL),
        ),
    )
    page = write(tmp_path, [evil], about={EVIL: EVIL}, title=EVIL)
    reader = read(page)

    assert not {"script", "img"} & set(reader.tags)
    assert not [name for name, _ in reader.attributes if name == "onerror"]
    assert "<script>alert" in "".join(reader.text)
    assert "$x_1$" in page
    assert not set("\x00\u202e") & set(page)


@pytest.mark.long
def test_page_is_the_same_for_the_same_results(tmp_path: Path, broken: str) -> None:
    assert write(tmp_path, BROKEN) == broken


@pytest.mark.parametrize("broken_every", [0, 1], ids=["whole", "all broken"])
@pytest.mark.long
def test_page_of_two_thousand_runs_is_bounded(tmp_path: Path, broken_every: int) -> None:
    """The size barely depends on the number of runs. If all fail, their replay commands dominate it."""
    few = invent_campaign(120, broken_every=broken_every, nodes=12)
    many = [
        replace(few[number % len(few)], seed=number, command=f"{few[number % len(few)].command} --seed {number}")
        for number in range(2_000)
    ]
    page = write(tmp_path, many)
    assert len(page.encode()) < MEGABYTE


@pytest.mark.long
def test_page_of_a_very_busy_run_is_bounded(tmp_path: Path) -> None:
    """A hundred thousand changes of all kinds at thirty nodes do not make the page large."""
    kinds = ("member-suspect", "member-alive", "member-failed", "member-update")
    flood = tuple(
        Moment(at / 100, f"n{at * 7 % 30}", kinds[at % 4], "a reason " * 10, f"n{at % 30}") for at in range(100_000)
    )
    page = write(tmp_path, [replace(invent_result("crash", 1, 30), timeline=flood, virtual_s=1_000.0)])
    assert len(page) < 1.5 * MEGABYTE
    assert page.count('<use href="#mark-failed"') > 100


@pytest.mark.long
def test_page_of_many_scenarios_is_bounded(tmp_path: Path) -> None:
    long = "x" * 10_000
    results = [
        replace(invent_result("crash", number, 5, violations=1), scenario=f"scenario {number}", command=long)
        for number in range(300)
    ]
    page = write(tmp_path, results)
    assert len(page) < 1.5 * MEGABYTE
    assert "further scenario" in page
    assert "further runs with a violation not listed" in page


def test_traffic_axis_is_logarithmic_with_a_flooder(tmp_path: Path) -> None:
    run = invent_result("liar", 1)
    flooded = replace(run, traffic=(*run.traffic[:-1], replace(run.traffic[-1], datagrams=900_000)))
    page = write(tmp_path, [flooded, invent_result("steady", 1)])
    section = page[page.index('<h2 id="traffic">') : page.index('<h2 id="run">')]
    assert {">10<", ">100<", ">1,000<"} <= set(re.findall(r">[0-9,]+<", section))


@pytest.mark.parametrize(
    ("bare", "missing"),
    [
        (
            {"detections": (), "views": (), "traffic": (), "timeline": (), "counts": {}},
            {"detections", "views", "traffic", "timeline"},
        ),
        ({"virtual_s": 0.0, "wall_s": 0.0}, {"traffic", "speed"}),
        ({"views": (), "timeline": (Moment(0.0, "n0", "member-join", "", "n1"),)}, {"views"}),
        ({"timeline": (Moment(5.0, "", "fault", "loss"),), "traffic": ()}, {"traffic"}),
    ],
    ids=["nothing", "no time", "one moment", "no node"],
)
def test_page_of_an_empty_run_says_what_is_missing(tmp_path: Path, bare: dict[str, object], missing: set[str]) -> None:
    notices = {
        "detections": "No failures of dead members",
        "views": "did not record its views",
        "traffic": "No run measured its traffic",
        "timeline": "recorded no timeline",
        "speed": ">unknown<",
    }
    page = write(tmp_path, [replace(invent_result("crash", 1), **bare)])  # type: ignore[arg-type]
    read(page)
    assert {name for name, notice in notices.items() if notice in page} == missing


def test_report_without_results_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "report.html"
    with pytest.raises(InvalidRequest, match="no result"):
        write_report(path, [], title="Simulations", about={})
    assert not path.exists()


def test_unwritable_report_path_is_named_in_the_error(tmp_path: Path) -> None:
    with pytest.raises(InvalidRequest, match=r"cannot write .*missing"):
        write_report(tmp_path / "missing" / "a.html", [invent_result("crash", 1)], title="Simulations", about={})


def test_report_without_matplotlib_names_its_package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    genuine = builtins.__import__

    def refuse(name: str, *args: object, **more: object) -> object:
        if name.partition(".")[0] == "matplotlib":
            raise ImportError(name)
        return genuine(name, *args, **more)  # type: ignore[arg-type]

    monkeypatch.setattr(builtins, "__import__", refuse)
    with pytest.raises(InvalidRequest, match=r"pip install matplotlib"):
        write_report(tmp_path / "report.html", [invent_result("crash", 1)], title="Simulations", about={})
    assert not (tmp_path / "report.html").exists()
