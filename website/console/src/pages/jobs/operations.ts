// The changes to a job that take more than one request.
import { ApiError, get, path, put, remove } from '../../api/client';
import { jobURL, type Diff, type Job, type Submission } from '../../api/jobs';

const pollPause = 300;
const patience = 5 * 60_000;

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, pollPause));
}

function isOnlyStop(diff: Diff | undefined): boolean {
  const changed = (part: { Type: string; Name?: string }) => part.Type !== 'None' && part.Name !== 'Stop';
  return diff !== undefined && ![...(diff.Fields ?? []), ...(diff.Objects ?? []), ...(diff.TaskGroups ?? [])].some(changed);
}

/** lastRunning returns the newest version, and the one before it if stopping the job is all that has changed. */
async function lastRunning(job: Job): Promise<{ newest: Job; running?: Job }> {
  const { Versions, Diffs } = await get<{ Versions: Job[]; Diffs: Diff[] | null }>(jobURL(job, 'versions', { diffs: true }));
  const [newest = job, previous] = Versions;
  return { newest, running: newest.Stop && !previous?.Stop && isOnlyStop(Diffs?.[0]) ? previous : undefined };
}

/** start starts a stopped or finished job. It stops it first, so that the scheduler disregards the earlier instances. */
export async function start(job: Job): Promise<void> {
  const { EvalID } = await remove<{ EvalID: string }>(jobURL(job));
  const deadline = Date.now() + patience;
  while (EvalID && (await get<{ Status: string }>(path`/v1/evaluation/${EvalID}`)).Status === 'pending') {
    if (Date.now() > deadline) {
      throw new Error('The scheduler has not looked at the job yet. It stays stopped: try again later.');
    }
    await pause();
  }
  const { newest, running } = await lastRunning(job);
  if (running) {
    await put(jobURL(job, 'revert'), { JobVersion: running.Version, EnforcePriorVersion: newest.Version }); // this keeps its file
    return;
  }
  await register({ ...newest, Stop: false });
}

/** register fails if the job has changed since it was read. */
export async function register(job: Job): Promise<void> {
  await put(jobURL(job), { Job: job, EnforceIndex: true, JobModifyIndex: job.JobModifyIndex });
}

/** sourceOf returns the file that a job came from. It is null for a job that was submitted without one. */
export async function sourceOf(job: Job): Promise<Submission | null> {
  const version = job.Stop ? ((await lastRunning(job)).running ?? job).Version : job.Version;
  try {
    return await get<Submission | null>(jobURL(job, 'submission', { version }));
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) {
      return null;
    }
    throw error;
  }
}
