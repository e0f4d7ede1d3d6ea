<!-- @component Opens a job's file in the editor. -->
<script lang="ts">
  import { get, messageOf } from '../../api/client';
  import { jobURL, type Job } from '../../api/jobs';
  import { sentence } from '../../lib/format';
  import { links, projectOf } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import { sourceOf } from '../jobs/operations';
  import Workbench from './Workbench.svelte';
  import { FilesDraft, drafts } from './draft.svelte';

  let { id, namespace }: { id: string; namespace: string } = $props();
  const address = $derived(jobURL({ ID: id, Namespace: namespace }));
  const newest = query<Job>(() => address, { topics: ['Job'], about: () => id });

  async function open(): Promise<{ job: Job; draft: FilesDraft }> {
    const job = await get<Job>(address);
    const fresh = await draftOf(job);
    return { job, draft: drafts.of(['job', address, job.Version], () => fresh) };
  }

  async function draftOf(job: Job): Promise<FilesDraft> {
    const source = await sourceOf(job);
    const flags = Object.entries(source?.VariableFlags ?? {});
    const draft = new FilesDraft();
    const name = job.ID.replace(/[^\w-]/g, '_');
    draft.set = projectOf(namespace, job.Meta?.['steppe.set'] ?? '');
    // The form has no place for files of variables, and without them the file would describe another job.
    if (source?.Format === 'hcl2' && !source.Variables && !flags.some(([, value]) => /\n|^\s|\s$/.test(value))) {
      draft.replace([{ Name: `${name}.hcl`, Content: source.Source }]);
      draft.vars = flags.map((flag) => flag.join('=')).join('\n');
      return draft;
    }
    const text = JSON.stringify({ Job: { ...job, Stop: false } }, (_, value) => value ?? undefined, 2);
    draft.replace([{ Name: `${name}.json`, Content: text }]);
    return draft;
  }
</script>

<Page
  title="Edit {id}"
  trail={[
    { label: 'Jobs', href: '/ui/jobs' },
    { label: id, href: links.job(namespace, id) },
  ]}
>
  {#await open()}
    <p class="muted" aria-busy="true">Loading the job…</p>
  {:then { job, draft }}
    {#if newest.data && newest.data.Version > job.Version}
      <Notice tone="warn" title="The job has changed since you opened it" alert>
        This text is version {job.Version}, and the job is at version {newest.data.Version}. The plan shows what applying it would
        undo.
      </Notice>
    {/if}
    {#if draft.set}
      <Notice>
        This job belongs to the project {draft.set}. Applying the project's own files again will undo a change made here.
      </Notice>
    {/if}
    {#if draft.files[0]?.Name.endsWith('.json')}
      <Notice>
        This is the job as the API has it. Its last version was not made from a job file, or needs values that the form below
        cannot hold: a file of variables, or a value with several lines.
      </Notice>
    {/if}
    <Workbench {draft} {namespace} editing revision={newest.data?.Version} />
  {:catch error}
    <Notice tone="bad" title="Could not load the job" alert>{sentence(messageOf(error))}</Notice>
  {/await}
</Page>
