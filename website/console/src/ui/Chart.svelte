<!-- @component The history of one or two metrics. A time without a measurement is a gap. -->
<script lang="ts" module>
  import type { Metric, Series } from '../api/usage';

  export interface Line {
    metric: Metric;
    label: string;
    /** now is the newest figure. Without it, the last value of the history is shown. */
    now?: number;
    color?: string;
  }

  /** Past has what happened during a chart's time, and the address of a moment. Its times are in milliseconds. */
  export interface Past {
    marks: { at: number; text: string; problem?: boolean }[];
    href: (at: number, step: number) => string;
  }

  const height = 132;
  const top = 8;
  const bottom = 112;
  const left = 62;
  // A young history is drawn from its beginning, but never over fewer points than this.
  const fewestPoints = 18;

  /** roundUp returns the next value that makes a good end of an axis. */
  function roundUp(value: number, binary: boolean): number {
    if (value <= 0) {
      return 1;
    }
    const unit = binary ? 1024 ** Math.floor(Math.log(value) / Math.log(1024)) : 1;
    const power = unit * 10 ** Math.floor(Math.log10(value / unit));
    return ([1, 2, 3, 4, 6, 8].find((step) => step * power >= value) ?? 10) * power;
  }
</script>

<script lang="ts">
  interface Props {
    title: string;
    history: Series | undefined;
    lines: Line[];
    format: (value: number | undefined) => string;
    /** limit is a request or a capacity. It is drawn once the values come near it. */
    limit?: { label: string; value: number | undefined };
    past: Past;
  }

  let { title, history, lines, format, limit, past }: Props = $props();
  let width = $state(300);
  let pointed = $state<number>();

  const colors = ['var(--accent)', 'var(--busy)'];
  const series = $derived(lines.map((line, i) => ({ color: colors[i], ...line, values: history?.Values?.[line.metric] ?? [] })));
  const length = $derived(Math.max(0, ...series.map((line) => line.values.length)));
  const begins = $derived(Math.min(...series.map((line) => line.values.findIndex((v) => v !== null)).filter((i) => i >= 0)));
  const first = $derived(Math.max(0, Math.min(begins, length - fewestPoints)));
  const peak = $derived(Math.max(0, ...series.flatMap((line) => line.values.map((value) => value ?? 0))));
  const drawnLimit = $derived(limit?.value && limit.value <= 4 * peak ? limit.value : 0);
  // On a lower axis, an idle task would look busy.
  const lowest = $derived(lines[0]?.metric === 'CPU' ? 10 : 0);
  const ceiling = $derived(roundUp(Math.max(peak, drawnLimit, lowest), format(1024).includes('KiB')));

  const x = (i: number) => left + ((width - left - 4) * (i - first)) / Math.max(1, length - 1 - first);
  const y = (value: number) => bottom - ((bottom - top) * value) / ceiling;
  const start = $derived(Date.parse(history?.Start ?? ''));
  const step = $derived((history?.Step ?? 0) / 1e6);
  const days = $derived((length - first) * step > 25 * 3600_000 ? ({ month: 'short', day: 'numeric' } as const) : {});
  const clock = $derived(new Intl.DateTimeFormat(undefined, { ...days, hour: '2-digit', minute: '2-digit' }));
  const timeAt = (i: number) => clock.format(start + i * step);
  const marks = $derived(
    past.marks.map((mark) => ({ ...mark, i: Math.min((mark.at - start) / step, length - 1) })).filter(({ i }) => i >= first),
  );
  // A mark is thinner than a pointer is steady, so it counts from a few pixels away.
  const pointedMark = $derived.by(() => {
    const distance = ({ i }: { i: number }) => Math.abs(x(i) - x(pointed ?? NaN));
    return marks.filter((mark) => distance(mark) <= Math.max(6, (x(1) - x(0)) / 2)).sort((a, b) => distance(a) - distance(b))[0];
  });

  /** shapes returns a line and an area for every stretch without a gap. */
  function shapes(values: (number | null)[]): { line: string; area: string } {
    let line = '';
    let area = '';
    values.forEach((value, i) => {
      if (value === null) {
        return;
      }
      const point = `${x(i).toFixed(1)},${y(value).toFixed(1)}`;
      const opens = values[i - 1] == null;
      line += opens ? `M${point}h0` : `L${point}`;
      area += opens ? `M${x(i)},${bottom}L${point}` : `L${point}`;
      area += values[i + 1] == null ? `V${bottom}Z` : '';
    });
    return { line, area };
  }

  function point(event: PointerEvent): void {
    const i = first + Math.round(((event.offsetX - left) * (length - 1 - first)) / (width - left - 4));
    pointed = i >= first && i < length ? i : undefined;
  }

  function figure(line: (typeof series)[number]): string {
    const value = pointed === undefined ? (line.now ?? line.values.at(-1) ?? line.values.at(-2)) : line.values[pointed];
    return format(value ?? undefined);
  }
</script>

<figure bind:clientWidth={width}>
  <figcaption>
    <div class="muted small truncate">
      {title}{pointed === undefined ? '' : ` at ${timeAt(pointed)}`}{pointedMark ? `: ${pointedMark.text}` : ''}
    </div>
    <div class="row figures">
      {#each series as line (line.metric)}
        <span>
          {#if series.length > 1}<i style:background={line.color}></i>{/if}<strong>{figure(line)}</strong>
          {#if series.length > 1}<span class="muted small">{line.label}</span>{/if}
        </span>
      {/each}
      {#if limit?.value}<span class="muted small">of {format(limit.value)} {limit.label}</span>{/if}
    </div>
  </figcaption>
  {#if Number.isFinite(begins)}
    <a href={past.href(pointedMark?.at ?? start + (pointed ?? length - 1) * step, step)} title={pointedMark?.text}>
      <svg
        {height}
        role="img"
        aria-label="{title}: at most {format(peak)}. Show the events and logs"
        onpointerdown={point}
        onpointermove={point}
        onmouseleave={() => (pointed = undefined)}
      >
        {#each [0, ceiling / 2, ceiling] as tick (tick)}
          <line class="grid" x1={left} x2={width} y1={y(tick)} y2={y(tick)} />
          <text x={left - 8} y={y(tick) + 4} text-anchor="end">{tick === 0 ? 0 : format(tick)}</text>
        {/each}
        {#each series as line (line.metric)}
          {const shape = $derived(shapes(line.values))}
          <path d={shape.area} style:fill={line.color} fill-opacity="0.1" />
          <path class="line" d={shape.line} style:stroke={line.color} />
        {/each}
        {#each marks as mark, i (i)}
          <path class={['mark', mark.problem ? 'bad' : 'neutral']} d="M{x(mark.i)},{bottom}V{top}l-3,-5h6l-3,5" />
        {/each}
        {#if drawnLimit}<line class="limit" x1={left} x2={width} y1={y(drawnLimit)} y2={y(drawnLimit)} />{/if}
        {#if pointed !== undefined}<line class="limit" x1={x(pointed)} x2={x(pointed)} y1={top} y2={bottom} />{/if}
        <text x={left} y={height - 2}>{timeAt(first)}</text>
        <text x={width} y={height - 2} text-anchor="end">now</text>
      </svg>
    </a>
  {:else}
    <p class="muted small unmeasured" style:height="{height}px">No measurements yet</p>
  {/if}
</figure>

<style>
  figure {
    min-width: 0;
  }

  figcaption {
    margin-bottom: var(--s2);
  }

  .figures {
    align-items: baseline;
    gap: 0 var(--s3);
  }

  strong {
    font-size: var(--large);
    font-variant-numeric: tabular-nums;
  }

  i {
    display: inline-block;
    width: 8px;
    height: 8px;
    margin-right: 6px;
    border-radius: 2px;
  }

  svg {
    display: block;
    width: 100%;
  }

  svg * {
    pointer-events: none;
  }

  text {
    fill: var(--muted);
    font-size: 11px;
  }

  .grid {
    stroke: var(--line);
  }

  .limit {
    stroke: var(--muted);
    stroke-dasharray: 4 4;
  }

  .mark {
    fill: var(--tone);
    stroke: var(--tone);
    stroke-opacity: 0.35;
  }

  a,
  a:hover {
    display: block;
    text-decoration: none;
  }

  .line {
    fill: none;
    stroke-width: 2;
    stroke-linecap: round;
    stroke-linejoin: round;
  }

  .unmeasured {
    display: grid;
    place-content: center;
    border-radius: var(--radius-small);
    background: var(--page);
  }
</style>
