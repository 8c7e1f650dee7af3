"""Draws the panels of a dashboard as SVG, from the results of their Prometheus queries."""

import re

COLOURS = ["#73bf69", "#f2cc0c", "#8ab8ff", "#ff780a", "#f2495c"]
UNITS = {"s": "{:.2f} s", "ops": "{:.1f}/s", "short": "{:.0f}", "percentunit": "{:.0%}"}


def draw(panels, ask):
    head = '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 960 600" font-family="sans-serif" font-size="11" fill="#ccccdc">'
    parts = [part for panel in panels for part in draw_panel(panel, ask)]
    return "\n".join([head, '<rect width="960" height="600" fill="#111217"/>', *parts, "</svg>\n"])


def draw_panel(panel, ask):
    lines = {
        re.sub("{({.*})}", r"\1", target["legendFormat"]).format(**series["metric"]): [(at, float(v)) for at, v in series["values"] if v != "NaN"]
        for target in panel["targets"]
        for series in ask(target)
    }
    times, values = zip(*(point for line in lines.values() for point in line), strict=True)
    first, length, top = min(times), max(times) - min(times), max(values)
    yield f'<g transform="translate({panel["gridPos"]["x"] * 40} {panel["gridPos"]["y"] * 25})">'
    yield f'<rect x="4" y="4" width="472" height="192" fill="#181b1f"/><text x="14" y="24" font-size="14">{panel["title"]}</text>'
    for y, value in ((40, top), (160, 0)):
        shown = UNITS[panel["fieldConfig"]["defaults"]["unit"]].format(value)
        yield f'<path d="M60 {y}h400" stroke="#333"/><text x="54" y="{y + 4}" text-anchor="end">{shown}</text>'
    for place, (name, line) in enumerate(lines.items()):
        points = " ".join(f"{60 + (at - first) / length * 400:.0f},{160 - value / top * 120:.0f}" for at, value in line)
        yield f'<polyline points="{points}" fill="none" stroke="{COLOURS[place]}" stroke-width="1.5"/>'
        yield f'<text x="{60 + place * 400 // len(lines)}" y="184" fill="{COLOURS[place]}">{name}</text>'
    yield "</g>"
