import { authorization, httpError, request, url } from "./http";
import type { Results } from "./types";

export function save(name: string, content: Blob) {
  const href = URL.createObjectURL(content);
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/** A link would stream to disk, but it carries no token, hides errors and takes the node's file name. */
export async function download(name: string, path: string) {
  const response = await request("GET", path);
  const content = await response.blob().catch(() => {
    throw new Error(
      "The download broke off, so nothing was saved. For a large database, use quorumlite backup.",
    );
  });
  save(name, content);
}

/** Uses XMLHttpRequest, because `fetch` does not report the progress of an upload. */
export function upload(
  path: string,
  file: File,
  onProgress: (bytes: number) => void,
): Promise<Results> {
  return new Promise<string>((resolve, reject) => {
    const xhr = new XMLHttpRequest();
    xhr.open("POST", url(path));
    const headers = { "Content-Type": "application/octet-stream", ...authorization() };
    for (const [name, value] of Object.entries(headers)) xhr.setRequestHeader(name, value);
    xhr.upload.onprogress = (event) => onProgress(event.loaded);
    xhr.onerror = () =>
      reject(
        new Error("The connection failed. Check whether the file was loaded before you retry."),
      );
    xhr.onload = () => {
      if (xhr.status === 200) resolve(xhr.responseText);
      else
        reject(httpError(xhr.status, xhr.responseText, xhr.getResponseHeader("X-Quorumlite-Code")));
    };
    xhr.send(file);
  }).then(JSON.parse);
}
