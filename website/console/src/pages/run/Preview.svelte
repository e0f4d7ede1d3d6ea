<!-- @component What applying the draft would do: its problems, its steps with their plans, and the report of a conversion. -->
<script lang="ts">
  import type { ApplyResult, Problem } from '../../api/apply';
  import { count, sentence } from '../../lib/format';
  import Code from '../../ui/Code.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Status from '../../ui/Status.svelte';
  import PlanView from '../jobs/PlanView.svelte';

  type Place = Pick<Problem, 'File' | 'Line'>;

  let { result, editing, onshow }: { result: ApplyResult; editing: boolean; onshow?: (place: Place) => void } = $props();
  const mostNotes = 200;
  // Messages are those of the command line, and may name its options.
  const fields: Record<string, string> = {
    '-domain-port': 'Its port in the container',
    '-domain': 'Host name',
    '-name': 'Name',
    '-count': 'Instances',
    '-p': 'Published ports',
    '-e': 'Environment',
    '-v': 'Volumes',
    '-m': 'Memory limit',
    '-set': 'Project',
    '-var': 'Variables',
    '-force': 'Force',
  };
  const optionsIn = (message: string) => [...new Set(message.match(/(?<=^|\s)-[a-z-]+/g))].filter((option) => fields[option]);
  // Who edits one job of a project is not asking about its other members, which have a Note that they stay.
  const steps = $derived((result.Steps ?? []).filter((step) => !(editing && step.Verb === 'unchanged' && step.Note)));
  const report = $derived(result.Report ?? []);
  const remarks = $derived(report.filter((note) => note.Verdict !== 'mapped'));
  const converted = $derived(report.length > 0 || !onshow ? (result.Jobs ?? []) : []);
</script>

{#snippet place(at: Place)}
  {#if onshow && at.File}
    <button class="mono" type="button" onclick={() => onshow(at)}>{at.File}{at.Line > 0 ? `:${at.Line}` : ''}</button>
  {/if}
{/snippet}

{#each result.Problems?.slice(0, mostNotes) ?? [] as problem, i (i)}
  <Notice tone="bad">
    {@render place(problem)} <span class="message">{sentence(problem.Message)}</span>
    {#each optionsIn(problem.Message) as option (option)}<p class="small muted">
        Here, {option} is the field “{fields[option]}”.
      </p>{/each}
  </Notice>
{/each}
{#each result.Warnings?.slice(0, mostNotes) ?? [] as warning, i (i)}
  <Notice tone="warn">{@render place(warning)} <span class="message">{sentence(warning.Message)}</span></Notice>
{/each}

{#each steps as step, i (i)}
  <div class="stack tight part">
    <div class="row">
      <Status word={step.Verb} plain />
      <span>{step.Kind} <strong>{step.Name}</strong></span>
      {#if step.Namespace && step.Namespace !== 'default' && step.Kind !== 'namespace'}<span class="muted">
          in {step.Namespace}
        </span>{/if}
    </div>
    {#if step.Note}<p class="muted">
        {sentence(step.Note.replace('-prune', 'the last option under “Project and variables”'))}
      </p>{/if}
    {#if step.Keys}<pre>{step.Keys}</pre>{/if}
    {#if step.Plan && step.Verb !== 'unchanged'}<PlanView plan={step.Plan} />{/if}
  </div>
{/each}

{#if report.length > 0}
  <div class="stack tight part">
    <h3>Report</h3>
    <p class="muted">
      {count(report.length - remarks.length, 'part works', 'parts work')} as before{remarks.length > 0 ? '. These do not:' : '.'}
    </p>
    {#each remarks.slice(0, mostNotes) as note, i (i)}
      <div>
        <div class="row">
          <Status word={note.Verdict} plain />{@render place(note)}<span class="small muted">{note.Object}</span>
        </div>
        <p>{note.Text}</p>
      </div>
    {/each}
    {#if remarks.length > mostNotes}<p class="muted">
        And {remarks.length - mostNotes} more, which <code>steppe convert</code> prints.
      </p>{/if}
  </div>
{/if}

{#if converted.length > 0}
  <details class="part">
    <summary>As {converted.length > 1 ? 'job files' : 'a job file'}</summary>
    <div class="stack tight files">
      {#each converted as job, i (i)}<Code text={job.HCL} />{/each}
    </div>
  </details>
{/if}

<style>
  .part {
    padding-top: var(--s3);
    border-top: 1px solid var(--line);
  }

  .files {
    margin-top: var(--s2);
  }

  .message {
    white-space: pre-wrap;
  }

  button {
    padding: 0;
    border: 0;
    background: none;
    font-family: var(--mono);
    font-size: var(--small);
    text-decoration: underline;
    cursor: pointer;
  }
</style>
