<!-- @component Draws the end of a log. Scrolling up pauses it, and brings in earlier lines. -->
<script lang="ts">
  import { ArrowDown } from 'lucide';
  import { tick } from 'svelte';
  import { count } from '../../lib/format';
  import { router } from '../../lib/router.svelte';
  import Button from '../../ui/Button.svelte';
  import Status from '../../ui/Status.svelte';
  import { keptLines, type Log } from './output.svelte';
  import type { LogLine } from './splitter';

  let { log, labelled }: { log: Log; labelled: boolean } = $props();
  const page = 100;
  const mostMarks = 20;
  const clock = new Intl.DateTimeFormat(undefined, {
    hour: '2-digit',
    minute: '2-digit',
    second: '2-digit',
    fractionalSecondDigits: 3,
    hourCycle: 'h23',
  });

  let box = $state<HTMLElement>();
  let frozen = $state.raw<LogLine[]>();
  let depth = $state(page);
  let lastTop = 0;

  const search = $derived(router.param('q'));
  const pattern = $derived(search ? new RegExp(`(${search.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')})`, 'i') : undefined);
  const all = $derived(frozen ?? log.lines);
  const matching = $derived(pattern ? all.filter((line) => pattern.test(line.text)) : all);
  const drawn = $derived(matching.slice(-depth));
  const times = $derived(router.param('times') !== '');
  const wrap = $derived(router.param('wrap') !== '');
  const word = $derived.by(() => {
    const has = (wanted: string) => log.states.some(({ state }) => state === wanted);
    return frozen
      ? 'paused'
      : has('live')
        ? 'live'
        : has('lost')
          ? 'reconnecting'
          : has('connecting') || log.states.length === 0
            ? 'connecting'
            : 'ended';
  });

  /** pieces has the matches of a text at its odd positions. */
  function pieces(text: string): string[] {
    const parts = pattern ? text.split(pattern) : [text];
    return [...parts.slice(0, 2 * mostMarks), parts.slice(2 * mostMarks).join('')];
  }

  $effect(() => {
    void [drawn, wrap, times];
    if (box && !frozen) {
      box.scrollTop = box.scrollHeight;
      lastTop = box.scrollTop;
    }
  });

  function resume(): void {
    frozen = undefined;
    depth = page;
  }

  async function onscroll(): Promise<void> {
    if (!box) {
      return;
    }
    const below = box.scrollHeight - box.scrollTop;
    const wentUp = box.scrollTop < lastTop;
    lastTop = box.scrollTop;
    if (below - box.clientHeight < 4) {
      resume();
    } else if (wentUp) {
      frozen ??= log.lines;
    }
    if (frozen && box.scrollTop < 200 && depth < matching.length) {
      depth += 2 * page;
      await tick();
      box?.scrollTo({ top: box.scrollHeight - below });
    }
  }
</script>

<div class="frame">
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls by keyboard) -->
  <div class={['lines mono', { wrap }]} role="log" aria-label="Log" aria-live="off" tabindex="0" bind:this={box} {onscroll}>
    {#each drawn as line (line.id)}
      <div class={['line', { stderr: line.stderr }]}>
        {#if times}<span class="muted">{clock.format(line.time / 1e6)}</span>{/if}
        {#if labelled}<span class="source">{line.source}</span>{/if}
        <span class="text">
          {#each pieces(line.text) as piece, i (i)}{#if i % 2}<mark>{piece}</mark>{:else}{piece}{/if}{/each}{#if line.cut}<em
              class="muted"
            >
              … {count(line.cut, 'more character')} in the download
            </em>{/if}
        </span>
      </div>
    {:else}
      {#if word !== 'connecting' && word !== 'reconnecting'}
        <p class="muted">
          {all.length > 0 ? 'No line matches.' : word === 'ended' ? 'Nothing was written.' : 'Nothing has been written yet.'}
        </p>
      {/if}
    {/each}
  </div>
  <div class="row foot small muted">
    <Status {word} tone={word === 'live' ? 'good' : word === 'reconnecting' ? 'warn' : undefined} />
    <span class="grow">
      {search ? `${matching.length.toLocaleString('en')} of ` : ''}{all.length >= keptLines ? 'the last ' : ''}{count(
        all.length,
        'line',
      )}
    </span>
    {#if frozen}<Button label="Follow" icon={ArrowDown} small onclick={resume} />{:else}<span class="wide key">stderr</span>{/if}
  </div>
</div>

<style>
  .frame {
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--surface);
    overflow: clip;
  }

  .lines {
    height: var(--log-height, max(320px, 100dvh - 290px));
    padding: var(--s2) 0;
    line-height: 1.65;
    outline-offset: -2px;
    overflow: auto;
    overflow-anchor: none;
    contain: strict;
  }

  .line {
    display: flex;
    gap: var(--s3);
    width: max-content;
    min-width: 100%;
    min-height: 1lh;
    padding: 0 var(--s4) 0 var(--s3);
    border-left: 3px solid transparent;
    white-space: pre;
  }

  .line:hover {
    background: var(--page);
  }

  .stderr {
    border-color: var(--warn);
  }

  .wrap .line {
    flex-wrap: wrap;
    row-gap: 0;
    width: auto;
  }

  .wrap .text {
    flex: 1 1 240px;
    min-width: 0;
    white-space: pre-wrap;
  }

  .source {
    color: var(--accent);
  }

  mark {
    border-radius: 2px;
    background: color-mix(in srgb, var(--warn) 28%, transparent);
    color: inherit;
  }

  p {
    padding: var(--s2) var(--s4);
  }

  .foot {
    min-height: 42px;
    padding: var(--s1) var(--s3);
    border-top: 1px solid var(--line);
  }

  .key {
    padding-left: 6px;
    border-left: 3px solid var(--warn);
  }
</style>
