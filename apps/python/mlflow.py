# packages: mlflow==3.19.0
"""MLflow migrates a new database. Four threads then log runs and register models."""

import mlflow
from mlflow.entities import Metric, Param

from _scenario import digest, in_threads, report, scaled, steps

RUNS = scaled(40)
client = mlflow.MlflowClient("sqlite:///app.db")
experiment = client.create_experiment("tuning")


def train(worker):
    model = client.create_registered_model(f"model-{worker}").name
    for n in steps(RUNS):
        run = client.create_run(experiment, run_name=f"{worker}-{n}").info.run_id
        client.log_batch(
            run,
            metrics=[Metric("loss", n + 1 / (step + 1), step, step) for step in range(20)],
            params=[Param("optimizer", "Adam" if n % 2 else "adam"), Param("depth", str(n))],
        )
        client.log_metric(run, "accuracy", n / RUNS)
        client.set_tag(run, "worker", worker)
        client.set_terminated(run)
        if n % 4 == 3:
            client.delete_run(run)
        else:
            version = client.create_model_version(model, f"runs:/{run}/model", run).version
            client.set_registered_model_alias(model, "candidate", version)
    return client.get_model_version_by_alias(model, "candidate").version


def search(condition):
    return digest(
        (run.info.run_name, run.info.status, sorted(run.data.metrics.items()))
        for run in client.search_runs([experiment], condition, order_by=["metrics.loss"])
    )


report(
    versions=in_threads(train, 4),
    accurate=search("metrics.accuracy >= 0.5"),
    # These differ only because MLflow sets `PRAGMA case_sensitive_like`.
    like=search("params.optimizer LIKE 'Ad%'"),
    ilike=search("params.optimizer ILIKE 'Ad%'"),
    models=digest((v.name, v.version) for v in client.search_model_versions()),
)
