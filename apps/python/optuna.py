# packages: optuna==5.1.0 sqlalchemy==2.1.10
"""Eight threads run the trials of one study, with intermediate values and pruning."""

import optuna

from _scenario import digest, progress, report, scaled

TRIALS = scaled(400)
STORAGE = "sqlite:///app.db"


def objective(trial):
    progress(trial.number, TRIALS)
    rate = trial.suggest_float("rate", 1e-4, 1, log=True)
    assert 1e-4 <= rate <= 1
    trial.suggest_categorical("optimizer", ["adam", "sgd"])
    trial.set_user_attr("fold", trial.number % 3)
    # The sampled values depend on timing, so the loss does not use them.
    loss = (trial.number - 7) ** 2
    for epoch in range(3):
        trial.report(loss + 1 / (epoch + 1), epoch)
        if trial.number % 5 == 0:
            raise optuna.TrialPruned
    return loss


optuna.logging.set_verbosity(optuna.logging.WARNING)
# The multivariate sampler stores attributes whose number depends on timing.
sampler = optuna.samplers.TPESampler(multivariate=False)
study = optuna.create_study(study_name="tuning", storage=STORAGE, sampler=sampler)
study.optimize(objective, TRIALS, n_jobs=8)
optuna.copy_study(
    from_study_name="tuning", from_storage=STORAGE, to_storage=STORAGE, to_study_name="copy"
)
optuna.delete_study(study_name="tuning", storage=STORAGE)
study = optuna.create_study(study_name="copy", storage=STORAGE, load_if_exists=True)
report(
    best=study.best_trial.number,
    studies=optuna.get_all_study_names(STORAGE),
    trials=digest(
        (t.number, t.state, t.value, sorted(t.params), t.user_attrs, t.intermediate_values)
        for t in study.trials
    ),
)
