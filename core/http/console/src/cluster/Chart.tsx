import { useContext, useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { compact, time } from "../format";
import { useNode } from "../node";
import { DarkContext } from "../theme";
import { Card } from "../ui/basics";
import { series, type Measure } from "./health";

const HEIGHT = 150;
const MIN_SECONDS = 60;

export function Chart({ title, unit, measure }: { title: string; unit: string; measure: Measure }) {
  const { samples } = useNode();
  const dark = useContext(DarkContext);
  const host = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [hovered, setHovered] = useState<number | null>();
  const data = series(samples, measure);

  useEffect(() => {
    const element = host.current!;
    // A canvas cannot read CSS variables, so the style sheet sets these properties on `.chart`.
    const { color, stroke, fill, outlineColor, fontFamily } = getComputedStyle(element);
    const axis = { stroke: color, font: `11px ${fontFamily}`, ticks: { show: false } };
    const chart = new uPlot(
      {
        width: element.clientWidth,
        height: HEIGHT,
        padding: [16, 28, 0, 0],
        legend: { show: false },
        cursor: { y: false, drag: { x: false } },
        hooks: { setCursor: [({ cursor }) => setHovered(cursor.idx)] },
        scales: {
          x: {
            range: ({ data: [times] }) => {
              const end = times.at(-1) ?? Date.now() / 1000;
              return [Math.min(times[0] ?? end, end - MIN_SECONDS), end];
            },
          },
          y: { range: (_plot, _min, max) => [0, max * 1.15 || 1] },
        },
        axes: [
          {
            ...axis,
            size: 30,
            space: 90,
            grid: { show: false },
            values: (_, ticks) => ticks.map((tick) => time(tick * 1000)),
          },
          {
            ...axis,
            size: 48,
            space: 20,
            grid: { stroke: outlineColor, width: 1 },
            values: (_, ticks) => ticks.map(compact),
          },
        ],
        series: [{}, { stroke, fill, width: 1.5, points: { show: true, size: 3, fill: stroke } }],
      },
      data,
      element,
    );
    plot.current = chart;
    const observer = new ResizeObserver(() =>
      chart.setSize({ width: element.clientWidth, height: HEIGHT }),
    );
    observer.observe(element);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [dark]);
  useEffect(() => plot.current!.setData(data), [samples]);

  const value = data[1].at(hovered ?? -1);
  return (
    <Card
      title={title}
      actions={
        <span>
          <strong>{value == null ? "–" : compact(value)}</strong> <span class="muted">{unit}</span>
        </span>
      }
    >
      <div class="chart" ref={host} role="img" aria-label={`${title} during the last minutes`} />
    </Card>
  );
}
