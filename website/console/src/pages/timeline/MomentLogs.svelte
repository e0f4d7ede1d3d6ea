<!-- @component The lines that an app's instances wrote just before and after a moment, whether or not they still exist. -->
<script lang="ts">
  import { ScrollText } from 'lucide';
  import { lines, request, url } from '../../api/client';
  import type { LogFrame } from '../../api/timeline';
  import { fromBase64 } from '../../lib/base64';
  import { instanceName } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { stamp } from './events.svelte';

  /** at and span are in milliseconds. */
  let { namespace, name, at, span }: { namespace?: string; name: string; at: number; span: number } = $props();
  const eachSide = 50;

  interface Side {
    lines: { time: number; source: string; text: string }[];
    notes: string[];
  }

  async function read(address: string, signal: AbortSignal): Promise<Side> {
    const frames: LogFrame[] = [];
    for await (const batch of lines(await request(address, { signal }))) {
      frames.push(...batch.filter(Boolean).map((text) => JSON.parse(text) as LogFrame));
    }
    const decoder = new TextDecoder();
    const notes = frames.flatMap((frame) => frame.Notes ?? []).map((note) => note.Text);
    return {
      notes: frames.at(-1)?.End ? notes : [...notes, 'The answer was cut off.'],
      lines: frames.flatMap(({ Sources = [], Lines = [] }) =>
        Lines.map(({ Source, Time, Data }) => {
          const { Name = '', Task = '', Tasks = 1 } = Sources[Source] ?? {};
          // eslint-disable-next-line no-control-regex -- colours are left out
          const text = decoder.decode(fromBase64(Data ?? '')).replace(/\x1b\[[0-9;]*m/g, '');
          return { time: Time, source: instanceName(Name) + (Tasks > 1 ? ` ${Task}` : ''), text };
        }),
      ),
    };
  }

  const iso = (milliseconds: number) => new Date(milliseconds).toISOString();
  const sides = query<Side[]>(() => url('/v1/logs', { namespace, name, at, span }), {
    load: (_, signal) =>
      Promise.all([
        read(url('/v1/logs', { namespace, name, since: iso(at - span), until: iso(at), lines: eachSide }), signal),
        read(
          url('/v1/logs', { namespace, name, since: iso(at).replace('Z', '000001Z'), until: iso(at + span), limit: eachSide }),
          signal,
        ),
      ]),
  });
</script>

<Card title="Logs at that time">
  <Loaded query={sides} what="the logs">
    {#snippet children(both)}
      {#each new Set(both.flatMap((side) => side.notes)) as note (note)}<Notice tone="warn">{note}</Notice>{/each}
      {#if both.some((side) => side.lines.length > 0)}
        <div class="mono" role="log" aria-live="off">
          {#each both as side, i (i)}
            {#if i > 0}<p class="moment">{stamp(at * 1e6)}</p>{/if}
            {#each side.lines as line, j (j)}
              <p><span class="muted">{new Date(line.time / 1e6).toTimeString().slice(0, 8)} {line.source}</span> {line.text}</p>
            {/each}
          {/each}
        </div>
      {:else}
        <Empty icon={ScrollText} title="No line of this time is kept" />
      {/if}
    {/snippet}
  </Loaded>
</Card>

<style>
  p {
    white-space: pre-wrap;
  }

  .moment {
    margin-block: var(--s1);
    border-bottom: 1px dashed var(--accent);
    color: var(--accent);
  }
</style>
