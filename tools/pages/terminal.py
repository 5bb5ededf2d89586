"""docs/pictures/up.svg: `shoal up` while a node is killed, recorded from a real terminal.

    .venv/bin/python -m tools.pages.terminal

The upper half is the live table, the lower one a second terminal.
"""

import fcntl
import os
import pty
import re
import signal
import struct
import subprocess
import sys
import termios
from html import escape
from pathlib import Path
from select import select
from time import monotonic

from rich.text import Text

from tools.pages.svg import PICTURES, picture

COLUMNS = 80
LETTER = 7.8
LINE = 18
"""Pixels of a letter's width, and of a line."""
MARGIN = 14
PATIENCE_S = 30.0
REDRAWN = re.compile(r"\r?\x1b\[2K(?:\x1b\[1A\x1b\[2K)*")
"""What Rich sends before it draws the table again."""
SHOAL = f"{sys.prefix}/bin/shoal"
FRAME_S = 2.5
KINDS = {"bold": "bold", "dim": "dim", "color(1)": "failed", "color(2)": "alive", "color(3)": "suspect"}
RULES = f"""
text{{font:13px ui-monospace,SFMono-Regular,Menlo,Consolas,monospace;fill:var(--text);white-space:pre}}
rect{{fill:var(--panel);stroke:var(--line)}}
.bold{{font-weight:bold}} .dim{{fill:var(--soft)}}
.alive{{fill:var(--alive)}} .suspect{{fill:var(--suspect)}} .failed{{fill:var(--failed)}}
.frame{{opacity:0;animation:show {4 * FRAME_S}s infinite step-end}}
.frame:last-child{{opacity:1}}
@keyframes show{{0%{{opacity:1}} 25%{{opacity:0}}}}
@media (prefers-reduced-motion:reduce){{.frame{{animation:none}}}}
"""


def start(command: list[str], environ: dict[str, str]) -> tuple[subprocess.Popen[bytes], int]:
    """Start a command on a terminal; return it, and where its output can be read."""
    reading, writing = pty.openpty()
    fcntl.ioctl(writing, termios.TIOCSWINSZ, struct.pack("HHHH", 60, COLUMNS, 0, 0))
    process = subprocess.Popen(command, stdout=writing, stderr=writing, env=environ)
    os.close(writing)
    return process, reading


def record() -> tuple[list[str], list[str]]:
    """Run a local cluster and kill one of its nodes; return the frames of the table, and the other terminal's lines."""
    environ = os.environ | {"TERM": "xterm-256color", "COLUMNS": str(COLUMNS)}
    up, reading = start([SHOAL, "up"], environ)
    shown = ""

    def read_until(pattern: str) -> str:
        nonlocal shown
        deadline = monotonic() + PATIENCE_S
        while not re.search(pattern, frame := REDRAWN.split(shown)[-1]):
            assert select([reading], [], [], max(0.0, deadline - monotonic()))[0], shown
            shown += os.read(reading, 65_536).decode()
        return frame

    try:
        frames = [read_until(r"(?s)(alive 5/5.*){5}kill -9 \d+.*force-leave")]
        script = Path(re.findall(r"/\S+\.env", frames[0])[0]).read_text()
        settings = dict(re.findall(r"export (SHOAL_\w+)=(\S+)", script))
        pid = int(re.findall(r"kill -9 (\d+)", frames[0])[0])
        os.kill(pid, signal.SIGKILL)
        frames += [read_until(r"suspect 4/4(?s:.*)force-leave"), read_until(r"failed 4/4(?s:.*)force-leave")]
        asked, answer = start([SHOAL, "explain", "n5"], environ | settings)
        asked.wait(PATIENCE_S)
        explained = os.read(answer, 65_536).decode()
    finally:
        up.send_signal(signal.SIGINT)
        up.wait(PATIENCE_S)
    lines = explained.splitlines()
    return [f"$ shoal up\n{frame}" for frame in frames], [f"$ kill -9 {pid}", "$ shoal explain n5", *lines]


def draw(frames: list[str], typed: list[str]) -> str:
    """Return the picture: the table alive, with a suspect, and with a failed member, and at last the explanation."""
    tables = [frame.splitlines()[:7] for frame in frames]
    below = [typed[:1], typed[:1], typed[:1], typed]
    top, bottom = MARGIN * 2 + 7 * LINE, MARGIN * 2 + len(typed) * LINE
    size = (round(COLUMNS * LETTER + 2 * MARGIN), top + bottom + MARGIN)
    parts = [
        f'<rect x=".5" y="{y}" width="{size[0] - 1}" height="{height}" rx="6"/>'
        for y, height in ((0.5, top), (top + MARGIN - 0.5, bottom))
    ]
    for number, lines in enumerate(zip([*tables, tables[-1]], below, strict=True)):
        delay = f"animation-delay:{number * FRAME_S - 4 * FRAME_S}s"
        drawn = [_draw_lines(lines[0], MARGIN), _draw_lines(lines[1], top + 2 * MARGIN)]
        parts.append(f'<g class="frame" style="{delay}">{"".join(drawn)}</g>')
    return picture("shoal up: a node is killed, and the others find out", size, RULES, parts)


def _draw_lines(lines: list[str], top: int) -> str:
    return "".join(_draw_line(Text.from_ansi(line), top + LINE * number + 13) for number, line in enumerate(lines))


def _draw_line(text: Text, y: int) -> str:
    """Return the words of a line, each at its column, so that any font keeps the table in order."""
    drawn = []
    for word in re.finditer(r"\S+(?: \S+)*", text.plain):
        kinds = [KINDS.get(str(span.style), "") for span in text.spans if span.start <= word.start() < span.end]
        x, width = MARGIN + word.start() * LETTER, len(word[0]) * LETTER
        drawn.append(
            f'<text x="{x:.1f}" y="{y}" textLength="{width:.1f}" class="{" ".join(kinds)}">{escape(word[0])}</text>'
        )
    return "".join(drawn)


def main() -> None:
    """Write the picture."""
    (PICTURES / "up.svg").write_text(draw(*record()))


if __name__ == "__main__":
    main()
