"""Charts as SVG: the main comparison, and plots of the tables that ask for one, which need Debian's python3-matplotlib.

  python3 bench/plots.py doc/performance.md doc/images/performance.svg      draw the main comparison from that page's tables
"""
import os
import re
import sys

COLOURS = ["#1b6ca8", "#c0c4c9", "#8d99a6", "#5d6d7e", "#34495e", "#d9a441", "#b08968"]

PANELS = {"load": "Without TLS or authentication", "production": "With TLS and authentication, from synod init"}
# These have enough contrast on both a white and a dark page.
INK, SYNOD, ETCD = "#727b86", "#2479db", "#9aa3ad"
WIDTH, LEFT, LONGEST, BAR = 640, 180, 335, 14


def comparison(tables, path):
    """`tables` has the rows of the suites in PANELS, by name. All bars have the same linear scale."""
    panels = {title: {(row["load"], row["system"]): row["per_second"] for row in tables[name] if "serializable" not in row["load"]}
              for name, title in PANELS.items() if tables.get(name)}
    scale = LONGEST / max(rate for rates in panels.values() for rate in rates.values())
    parts, y = ['<text y="18" font-size="16" font-weight="bold">Requests per second, three members</text>'], 24
    for x, name, colour in (WIDTH - 150, "Synod", SYNOD), (WIDTH - 70, "etcd", ETCD):
        parts.append(f'<path d="M{x} 6h14v14h-14z" fill="{colour}"/><text x="{x + 20}" y="18">{name}</text>')
    for title, rates in panels.items():
        parts.append(f'<text y="{y + 24}" font-weight="bold">{title}</text>')
        y += 36
        for load in dict.fromkeys(load for load, _ in rates):
            parts.append(f'<text x="{LEFT - 8}" y="{y + BAR + 5}" text-anchor="end">{load.replace(" x ", " × ")}</text>')
            for system, colour in ("synod", SYNOD), ("etcd", ETCD):
                if rate := rates.get((load, system)):
                    length = max(1, round(rate * scale))
                    peer = rates.get((load, "etcd")) if system == "synod" else None
                    speedup = f' <tspan fill="{SYNOD}" font-weight="bold">({rate / peer:.1f}×)</tspan>' if peer else ""
                    parts.append(f'<path d="M{LEFT} {y}h{length}v{BAR}H{LEFT}z" fill="{colour}"/>'
                                 f'<text x="{LEFT + length + 5}" y="{y + BAR - 2}">{rate:,.0f}{speedup}</text>')
                y += BAR + 1
            y += 9
    parts.append(f'<text y="{y + 14}" font-size="12">100 × 10 means 100 connections with 10 requests in flight on each.</text>')
    with open(path, "w", encoding="utf-8") as file:
        file.write("\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y + 20}" viewBox="0 0 {WIDTH} {y + 20}" '
                              f'font-family="Helvetica,Arial,sans-serif" font-size="13" fill="{INK}" role="img">',
                              "<title>Requests per second of Synod and etcd</title>", *parts, "</svg>\n"]))


def tables_of_page(path):
    with open(path, encoding="utf-8") as file:
        blocks = re.findall(r"(?s)<!-- bench: (\S+) -->(.*?)<!-- end -->", file.read())
    return {name: [{"load": load, "system": system, "per_second": float(rate.replace(",", ""))}
                   for load, system, rate in re.findall(r"(?m)^\| ([^|]+) \| (synod|etcd) \| ([\d,]+) \|", text)]
            for name, text in blocks if name in PANELS}


def bars(table, path):
    import matplotlib
    matplotlib.use("svg")
    matplotlib.rcParams["svg.hashsalt"] = "synod"  # the same figures make the same file
    from matplotlib import pyplot

    plot = table["plot"]
    labels = list(dict.fromkeys(row[plot["label"]] for row in table["rows"]))
    groups = list(dict.fromkeys(row[plot["group"]] for row in table["rows"]))
    height = 0.8 / len(groups)
    figure, axes = pyplot.subplots(figsize=(9, 1.2 + 0.28 * len(labels) * len(groups)))
    for number, group in enumerate(groups):
        found = {row[plot["label"]]: row[plot["bar"]]
                 for row in table["rows"] if row[plot["group"]] == group}
        places = [i + number * height for i, label in enumerate(labels) if label in found]
        values = [found[label] for label in labels if label in found]
        drawn = axes.barh(places, values, height, label=group,
                          color=COLOURS[number % len(COLOURS)])
        axes.bar_label(drawn, fmt="%d", fontsize=7, padding=2)
    axes.set_yticks([i + 0.4 - height / 2 for i in range(len(labels))], labels)
    axes.invert_yaxis()
    if plot["log"]:
        axes.set_xscale("log")
    axes.set_xlabel(plot["axis"])
    axes.set_title(table["title"], fontsize=9)
    axes.legend(fontsize=8)
    axes.spines[["top", "right"]].set_visible(False)
    figure.tight_layout()
    figure.savefig(path, metadata={"Date": None})
    pyplot.close(figure)


def draw(data, folder):
    os.makedirs(folder, exist_ok=True)
    drawn = []
    if compared := {table["name"]: table["rows"] for table in data["tables"] if table["name"] in PANELS}:
        drawn.append(os.path.join(folder, "performance.svg"))
        comparison(compared, drawn[0])
    for table in data["tables"]:
        if table["plot"] and table["rows"]:
            path = os.path.join(folder, table["name"] + ".svg")
            bars(table, path)
            drawn.append(path)
    return drawn


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    if not any((found := tables_of_page(sys.argv[1])).values()):
        sys.exit(f"{sys.argv[1]} has no table of the suites {' or '.join(PANELS)}")
    comparison(found, sys.argv[2])
