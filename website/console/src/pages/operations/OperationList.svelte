<!-- @component The newest operations, with their logs. With about, only those on these names, and nothing if there is none. -->
<script lang="ts">
  import { path, remove, url } from '../../api/client';
  import { isActive, type Operation } from '../../api/operations';
  import { readable, sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';

  let { namespace, most, about }: { namespace: string; most: number; about?: string[] } = $props();
  const tones = { running: 'busy', undoing: 'busy', done: 'good', failed: 'bad', cancelled: 'neutral' } as const;
  const all = query<Operation[]>(() => url('/v1/operations', { namespace }), { busy: (list) => list.some(isActive) });
  const concerns = ({ Subject, Apps = [] }: Operation) => !about || [Subject, ...Apps].some((name) => about.includes(name));
  const shown = $derived((all.data ?? []).filter(concerns).slice(0, most));

  function mayCancel({ Namespace, Kind, Status, Final }: Operation): boolean {
    const needs = Kind === 'job restart' ? 'alloc-lifecycle' : 'submit-job';
    return Status === 'running' && !Final && (Namespace ? session.may(Namespace, needs) : session.management);
  }

  async function cancel({ ID, Namespace, Kind, Subject }: Operation): Promise<string> {
    await remove(url(path`/v1/operation/${ID}`, { namespace: Namespace }));
    return `${Kind} ${Subject} is cancelled.`;
  }
</script>

{#snippet list()}
  <Card title="Operations" flush>
    <ul class="list">
      {#each shown as each (each.ID)}
        <li class="stack tight">
          <div class="row">
            <strong class="truncate">{each.Kind} {readable(each.Subject)}</strong>
            <span class="grow muted">
              {#if !about && each.Namespace}in {each.Namespace},{/if}
              <Time at={each.CreateTime} />
              {#if each.Author}by {each.Author}{/if}
            </span>
            <Status word={each.Status} tone={tones[each.Status]} />
            {#if mayCancel(each)}
              <Action label="Cancel" kind="danger" small title="Cancel {each.Kind}?" confirm="End it" run={() => cancel(each)}>
                <p>It ends, and undoes what it has prepared.</p>
              </Action>
            {/if}
          </div>
          {#each each.Log ?? [] as line, i (i)}<p>{readable(line)}</p>{/each}
          {#if isActive(each)}<p class="muted">{sentence(readable(each.Progress ?? `at the step ${each.Step}`))}</p>{/if}
          {#if each.Failure}
            <Notice tone={each.Status === 'failed' ? 'bad' : 'warn'}>{sentence(readable(each.Failure))}</Notice>
          {/if}
        </li>
      {:else}
        <li class="muted">There has been none.</li>
      {/each}
    </ul>
  </Card>
{/snippet}

{#if !about}
  <Loaded query={all} what="the operations">{@render list()}</Loaded>
{:else if shown.length > 0}
  {@render list()}
{/if}
