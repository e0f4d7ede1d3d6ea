<!-- @component A draft on the left, and on the right its plan, which follows the typing. -->
<script lang="ts">
  import { ClipboardList, Play } from 'lucide';
  import { untrack } from 'svelte';
  import type { ApplyResult, ApplyStep } from '../../api/apply';
  import { messageOf, put, url } from '../../api/client';
  import { count, sentence } from '../../lib/format';
  import { links, projectOf } from '../../lib/links';
  import { live } from '../../lib/live.svelte';
  import { router } from '../../lib/router.svelte';
  import { hold } from '../../lib/unsaved';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Notice from '../../ui/Notice.svelte';
  import NoBackup from '../apps/NoBackup.svelte';
  import FilesForm from './FilesForm.svelte';
  import ImageForm from './ImageForm.svelte';
  import Preview from './Preview.svelte';
  import { FilesDraft, drafts, type ImageDraft } from './draft.svelte';

  interface Props {
    draft: FilesDraft | ImageDraft;
    namespace: string;
    /** editing is set if the draft is one job that exists. revision is then its version, which the plan depends on. */
    editing?: boolean;
    revision?: number;
  }

  let { draft = $bindable(), namespace, editing = false, revision }: Props = $props();
  const jobVersion = $derived(revision);
  const typingPause = 350;
  let form = $state<FilesForm>();
  let planned = $state.raw<{ body: string; result?: ApplyResult; problem?: string }>();
  let attempt = $state(0);
  let noBackup = $state(false);

  const asked = $derived.by(() => {
    try {
      return { body: JSON.stringify(draft.request()) as string | undefined };
    } catch (error) {
      return { problem: messageOf(error) };
    }
  });
  const body = $derived(asked.body);
  const result = $derived(body ? planned?.result : undefined);
  const isCurrent = $derived(body !== undefined && planned?.body === body);
  const isChange = (step: ApplyStep) => !['unchanged', 'differs'].includes(step.Verb);
  const changes = $derived((result?.Steps ?? []).filter(isChange));
  const ready = $derived(isCurrent && !result?.Problems?.length && changes.length > 0);
  const removals = $derived(changes.filter((step) => step.Verb === 'remove'));

  $effect(() => {
    void [attempt, jobVersion, live.state];
    const text = body;
    const address = url('/v1/apply/plan', { namespace });
    if (!text) {
      return;
    }
    const stop = new AbortController();
    const timer = setTimeout(() => void plan(address, text, stop.signal), untrack(() => planned) ? typingPause : 0);
    return () => {
      clearTimeout(timer);
      stop.abort();
    };
  });

  const untouched = untrack(() => editing && body);
  $effect(() => {
    if (body && body !== untouched) {
      return hold();
    }
  });

  async function plan(address: string, text: string, signal: AbortSignal): Promise<void> {
    try {
      planned = { body: text, result: await put<ApplyResult>(address, JSON.parse(text), { signal }) };
    } catch (error) {
      if (!signal.aborted) {
        planned = { body: text, problem: messageOf(error) };
      }
    }
  }

  async function apply(): Promise<string> {
    const text = body ?? '';
    const applying = draft; // the property changes with the address
    let applied: ApplyResult;
    try {
      applied = await put<ApplyResult>(
        url('/v1/apply', { namespace }),
        { ...JSON.parse(text), Digest: result?.Digest },
        { noBackup },
      );
    } catch (error) {
      attempt++; // the cluster may have changed, and so the plan
      throw error;
    }
    const done = (applied.Steps ?? []).filter((step) => step.Done && isChange(step));
    if (!applied.Applied) {
      planned = { body: text, result: applied };
      throw new Error(
        done.length > 0
          ? `Only ${count(done.length, 'step')} could be carried out. See the plan for the cause.`
          : 'Nothing was changed. See the plan for the cause.',
      );
    }
    const [first] = (applied.Steps ?? []).filter((step) => step.Kind === 'job' && step.Verb !== 'remove');
    if (!first) {
      router.go(links.apps);
    } else {
      router.go(
        editing
          ? links.job(first.Namespace, first.Name)
          : links.app(first.Namespace, projectOf(first.Namespace, applied.Set ?? '') || first.Name),
      );
    }
    drafts.forget(applying);
    return `Applied ${count(done.length, 'change')}.`;
  }
</script>

{#snippet confirmation()}
  <p>These are stopped and removed, because the files no longer have them. Volumes stay.</p>
  <ul>
    {#each removals as step, i (i)}<li>{step.Kind} {step.Name}</li>{/each}
  </ul>
{/snippet}

<div class="columns bench">
  {#if draft instanceof FilesDraft}
    <FilesForm bind:this={form} bind:draft {result} {editing} />
  {:else}
    <ImageForm bind:draft />
  {/if}

  <Card title="Plan">
    {#snippet actions()}
      {#if body && !isCurrent}
        <span class="small muted">Planning…</span>
      {:else if result && changes.length === 0 && !result.Problems?.length}
        <span class="small muted">Nothing would change</span>
      {/if}
      <Action
        label={draft instanceof FilesDraft ? 'Apply' : 'Run'}
        icon={Play}
        kind="primary"
        disabled={!ready}
        run={apply}
        children={removals.length > 0 ? confirmation : undefined}
      />
    {/snippet}
    <div class={['stack', { waiting: result && !isCurrent }]} aria-live="polite" aria-busy={body !== undefined && !isCurrent}>
      {#if asked.problem}
        <Notice tone="bad">{asked.problem}</Notice>
      {:else if result}
        <Preview {result} {editing} onshow={form?.show} />
        {#if !editing && result.Report?.length}
          <p class="small muted">Keep these files: this page cannot open them again once they are applied.</p>
        {/if}
        {#if changes.some((step) => step.Kind === 'job' && step.Verb === 'update')}<NoBackup bind:checked={noBackup} />{/if}
      {:else if body && planned?.problem}
        <Notice tone="bad" title="Could not make a plan">
          {sentence(planned.problem)}
          {#snippet actions()}<Button label="Try again" small onclick={() => attempt++} />{/snippet}
        </Notice>
      {:else}
        <Empty icon={ClipboardList} title="The plan appears as you type">Nothing changes until you confirm it.</Empty>
      {/if}
    </div>
  </Card>
</div>

<style>
  .bench {
    --column: 400px;
    align-items: start;
  }

  .waiting {
    opacity: 0.6;
  }
</style>
